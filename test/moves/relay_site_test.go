//go:build cyrus

package moves

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/cluster/backup"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/cyrus"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
)

// relaySite has be1 replicate to be2 through the coordinators. Both have exactly the lines that backend replica set prints.
type relaySite struct {
	*pairSite
	rig *cyrus.Rig
	// The printed lines, for Node.Extend.
	imapdConf, cyrusConf string
}

// relayHost has the addresses of all coordinators.
const relayHost = "coordinators.rig.test"

// startRelaySite returns when markers arrive through the relay. Each backend has a MUPDATE identity of its own, and uses the
// frontend's MUPDATE port, so any coordinator may die. A third backend is an ordinary one. The pair has the mode off, and no
// automatic failover.
func startRelaySite(t testing.TB, h harness.Options, o cyrus.Options) *relaySite {
	return startDeclaredSite(t, h, o, (*pairSite).declareAsync)
}

func startDeclaredSite(t testing.TB, h harness.Options, o cyrus.Options, declare func(*pairSite, testing.TB, string, string) string) *relaySite {
	cyrus.Require(t)
	net, err := loopback.Claim()
	noError(t, err)
	t.Cleanup(func() { net.Release() })
	h.Net, o.Net, o.Backends, o.LoginOf = net, net, max(o.Backends, 2), map[string]string{}
	args, err := cyrus.ClusterArgs(o)
	noError(t, err)
	for i := range o.Backends {
		name := fmt.Sprint("be", i+1)
		order, err := cyrus.OrderArgs(name)
		noError(t, err)
		o.LoginOf[name], args = name, slices.Concat(args, []string{"--mupdate-backend", name + ":labpass=" + name + ".rig.test"}, order)
	}
	h.Args = append(args, h.Args...)
	s := &relaySite{pairSite: &pairSite{Cluster: harness.Start(t, h), at: "c1"}}
	hosts := map[string][]string{}
	for _, id := range s.Coordinators() {
		host, _, _ := strings.Cut(s.Addr(id, "csync"), ":")
		hosts[relayHost] = append(hosts[relayHost], host)
	}
	maps.Copy(hosts, o.Hosts)
	o.Mupdate, o.Users, o.Hosts = s.Addr("f1", "mupdate"), []string{}, hosts
	s.rig, err = cyrus.New(o)
	noError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.rig.Logs(40))
		}
		s.rig.Close()
	})
	s.be1, s.be2 = s.rig.Node("be1"), s.rig.Node("be2")

	printed := declare(s.pairSite, t, s.be1.Server, s.be2.Server)
	_, printed, _ = strings.Cut(printed, "# imapd.conf\n")
	s.imapdConf, printed, _ = strings.Cut(printed, "# cyrus.conf\n")
	s.cyrusConf = printed[:strings.LastIndex(printed, "}")+1] + "\n"
	if strings.Contains(printed, "Change sync_host") {
		s.imapdConf = strings.Replace(s.imapdConf, "sync_host: "+hosts[relayHost][0], "sync_host: "+relayHost, 1)
	}
	noError(t, s.be1.Extend(s.imapdConf, s.cyrusConf))
	noError(t, s.be2.Extend(s.imapdConf, s.cyrusConf))
	noError(t, s.rig.StartAll())
	s.awaitReplicated(t)
	return s
}

// awaitLag returns the lag of the one declared replica when it is as wanted.
func (s *pairSite) awaitLag(t testing.TB, what string, wanted func(supervisor.Lag) bool) (lag supervisor.Lag) {
	t.Helper()
	pairAwait(t, what, func() error {
		list, err := pairGet(t, s, failover.ListPairs)
		i := slices.IndexFunc(list, func(st pairstatus.Status) bool { return st.Lag != nil })
		if err != nil || i < 0 {
			return fmt.Errorf("%+v: %w", list, err)
		}
		lag = *list[i].Lag
		return pairCheck(wanted(lag), fmt.Sprintf("%#v", lag))
	})
	return lag
}

// awaitReplicated returns when the replica has all that its backend has now, whichever of the two servers that is.
func (s *pairSite) awaitReplicated(t testing.TB) {
	t.Helper()
	now := time.Now()
	s.awaitLag(t, "the replica has everything", func(l supervisor.Lag) bool { return l.Reached.After(now) })
}

// awaitRestoreRuledOut returns when users can leave be1 while its replica is down. The pair was declared before Cyrus started,
// which counts as an outage until a comparison shows that be1 was not restored. Only the replicated state records that.
func (s *relaySite) awaitRestoreRuledOut(t *testing.T) {
	t.Helper()
	client := must[*admin.Client](t)(s.Admin(s.at))

	pairAwait(t, "a comparison shows that be1 was not restored", func() error {
		var saved bytes.Buffer
		if err := client.Backup(t.Context(), &saved); err != nil {
			return err
		}
		point := replication.Last(must[*fsm.View](t)(backup.Read(&saved)), mbox.Server(s.be1.Server), mbox.Server(s.be2.Server))
		return pairCheck(!point.Time.IsZero() && !point.Interrupted, point)
	})
}
