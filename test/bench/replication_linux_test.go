package bench

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
	"murder/test/kit/mailuser"
	"murder/test/kit/mupdateline"
)

// replicationSite has be1 copy users to be2 with TLS, on the channel "relay" through a coordinator, "agent" through an agent as
// well, or "direct".
type replicationSite struct{ moveSite }

func startReplicationSite(b *testing.B) *replicationSite {
	cyrus.Require(b)
	s := &replicationSite{moveSite{B: b}}
	net, err := loopback.Claim()
	s.check(err)
	b.Cleanup(func() { net.Release() })
	papers := cyrus.Issue(b, "*.rig.test", "nobody")
	o := cyrus.Options{Net: net, Users: []string{}}
	args, err := cyrus.ClusterArgs(o)
	s.check(err)
	args = append(args, "--mupdate-backend", "be1:labpass=be1.rig.test")
	for _, set := range []string{"tls.cert_file=" + papers.File("server.pem"), "tls.key_file=" + papers.File("server.key"),
		"replication.allow_plaintext=false", "backends.default.tls=starttls"} {
		args = append(args, "--set", set)
	}
	s.cluster = harness.Start(b, harness.Options{Net: net, Coordinators: 3, Args: args})
	agent := net.Host(81)
	s.check(s.cluster.Join(b.Context(), "a1", "agent", agent, fmt.Sprintf("[mupdate]\nlisten = []\n[replication]\nlisten = [\"%s:2006\"]\n", agent)))
	o.Mupdate = s.cluster.Addr("c1", "mupdate")
	o.Conf = map[string][]string{
		"": {"tls_server_cert: " + papers.File("server.pem"), "tls_server_key: " + papers.File("server.key")},
		"be1": {"direct_sync_port: 2005", "relay_sync_port: 2505", "sync_try_imap: no", "sync_password: labpass", "relay_sync_host: " + net.Host(1), "relay_sync_authname: be1",
			"direct_sync_host: be2.rig.test", "direct_sync_authname: cyrus",
			"agent_sync_host: " + agent, "agent_sync_port: 2006", "agent_sync_authname: be1"},
		"be2": {"csync_allowplaintext: no", "csync_sasl_mech_list: PLAIN", "delete_mode: immediate"}, // sync_client uses TLS only if it must
	}
	rig := cyrus.Start(b, o)
	s.from, s.to = rig.Node("be1"), rig.Node("be2")
	if _, err := s.cluster.Murderctl(b.Context(), "c1", "backend", "replica", "sync", s.from.Server, "off"); err != nil {
		b.Fatal(err)
	}
	_, err = s.cluster.Murderctl(b.Context(), "c1", "backend", "replica", "set", s.from.Server, "--on", s.to.Server)
	s.check(err)
	return s
}

// fill creates a user with messages of one size.
func (s *replicationSite) fill(count, size int) string {
	s.users++
	user := fmt.Sprint("copied", s.users)
	c, err := s.from.IMAP("cyrus")
	s.check(err)
	defer c.Close()
	for _, command := range []string{"CREATE user.%s", "SETACL user.%s cyrus lrswi"} {
		_, err = c.OK(command, user)
		s.check(err)
	}
	s.check(mailuser.Fill(c, "user."+user, user, count, size))
	return user
}

// copy returns the seconds that sync_client takes for a user whom the replica lacks, and then removes the copy.
func (s *replicationSite) copy(channel, user string) (float64, error) {
	began := time.Now()
	if _, err := s.from.Exec("sync_client", "-o", "-L", "-n", channel, "-u", user); err != nil {
		return 0, err
	}
	took := time.Since(began).Seconds()
	c, err := s.to.IMAP("cyrus")
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if _, err = c.OK("SYNCGET FULLMAILBOX user.%s", user); err == nil {
		_, err = c.OK("SYNCAPPLY LOCAL_UNUSER %s", user)
	}
	return took, err
}

func middle(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// How fast is replication through the relay, divided by direct replication? And does the coordinator's memory grow with the size
// of a message? All routes use TLS. Each figure is the median of three copies.
func BenchmarkReplicationRelay(b *testing.B) {
	s := startReplicationSite(b)
	for _, shape := range []struct {
		name        string
		count, size int
	}{{"1000x20kB", 1000, 20_000}, {"2x50MB", 2, 50_000_000}} {
		b.Run(shape.name, func(b *testing.B) {
			s.B = b
			user, seconds, allocated := s.fill(shape.count, shape.size), map[string][]float64{}, []float64{}
			counter := func(name string) float64 {
				metrics, err := s.cluster.Metrics(b.Context(), "c1")
				s.check(err)
				return metrics[name]
			}
			for b.Loop() {
				for range 3 {
					for _, channel := range []string{"direct", "relay", "agent"} {
						before := counter("go_memstats_alloc_bytes_total")
						took, err := s.copy(channel, user)
						s.check(err)
						if seconds[channel] = append(seconds[channel], took); channel == "relay" {
							allocated = append(allocated, counter("go_memstats_alloc_bytes_total")-before)
						}
					}
				}
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(middle(seconds["direct"])/middle(seconds["relay"]), "relay/direct")
			b.ReportMetric(middle(seconds["direct"])/middle(seconds["agent"]), "agent/direct")
			b.ReportMetric(float64(shape.count*shape.size)/1e6/middle(seconds["relay"]), "MB/s")
			b.ReportMetric(middle(allocated)/1e6, "MB-allocated")
		})
	}
}

// How long does a map write take while two sync_clients copy through the same coordinator as fast as they can, divided by its
// time when all is idle? The ratio under direct replication shows how much of that is Cyrus on the same host.
func BenchmarkWriteDuringReplication(b *testing.B) {
	s := startReplicationSite(b)
	users := []string{s.fill(20, 1_000_000), s.fill(20, 1_000_000)}
	c, err := mupdateline.Login(s.cluster.Addr("c1", "mupdate"), "be1", "labpass")
	s.check(err)
	defer c.Close()
	writes := 0
	measure := func(channel string) float64 {
		ctx, stop := context.WithCancel(b.Context())
		var copying sync.WaitGroup
		defer copying.Wait()
		defer stop()
		for _, user := range users {
			copying.Go(func() {
				for channel != "" && ctx.Err() == nil {
					if _, err := s.copy(channel, user); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		var seconds []float64
		for start := time.Now(); time.Since(start) < 3*time.Second; time.Sleep(5 * time.Millisecond) {
			writes++
			began := time.Now()
			_, err := c.Do("ACTIVATE", "written", "be1.rig.test!default", fmt.Sprintf("u%d\tlr\t", writes))
			s.check(err)
			seconds = append(seconds, time.Since(began).Seconds())
		}
		return middle(seconds)
	}
	for b.Loop() {
		idle := measure("")
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(idle*1000, "ms-idle")
		b.ReportMetric(measure("relay")/idle, "relay/idle")
		b.ReportMetric(measure("direct")/idle, "direct/idle")
	}
}
