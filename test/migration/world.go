package migration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/test/cyrus"
	"murder/test/kit/dialogue"
	"murder/test/kit/harness"
	"murder/test/kit/loopback"
	"murder/test/kit/mupdateline"
)

// Options say what a world holds.
type Options struct {
	Backends  int                 // default 3
	Frontends int                 // of Cyrus, default 2; -1: none
	Named     bool                // those stand in migration.frontends
	Alone     bool                // without our cluster
	Mailboxes int                 // that old knows at the start, of a backend that is not there
	Flags     []string            // further ones of `murderd dev`
	Conf      map[string][]string // further lines of imapd.conf, by node; "" for every node
	Machines  bool                // Cyrus's nodes have networks of their own; for a process that is alone in its own
}

// World is a Cyrus Murder, and our cluster beside it.
type World struct {
	*cyrus.Rig
	Old     *cyrus.Node      // the MUPDATE master
	Cluster *harness.Cluster // nil if old is alone
	net     *loopback.Net
	line    *dialogue.Relay // between ours and old
	loads   int             // that have begun
}

// name is what a backend is told as its MUPDATE server.
func name(backend int) string { return fmt.Sprintf("mupdate-be%d.rig.test", backend) }

// New starts a world, in which all backends write to old. The caller calls Close.
func New(o Options) (_ *World, err error) {
	if o.Backends == 0 {
		o.Backends = 3
	}
	if o.Frontends == 0 {
		o.Frontends = 2
	}
	o.Frontends = max(0, o.Frontends)
	w := &World{}
	defer func() {
		if err != nil {
			err = errors.Join(err, w.Close())
		}
	}()
	if w.net, err = loopback.Claim(); err != nil {
		return nil, err
	}
	rig := cyrus.Options{Net: w.net, Backends: o.Backends, Frontends: o.Frontends, Master: true,
		Hosts: map[string][]string{}, MupdateOf: map[string]string{}, Conf: o.Conf}
	for i := 1; i <= o.Backends; i++ {
		rig.Hosts[name(i)] = []string{w.net.Host(10)}
		rig.MupdateOf["be"+strconv.Itoa(i)] = net.JoinHostPort(name(i), strconv.Itoa(cyrus.MupdatePort))
	}
	if o.Machines {
		if err = w.plug(o); err != nil {
			return nil, err
		}
		rig.Place = onMachine
	}
	if w.Rig, err = cyrus.New(rig); err != nil {
		return nil, err
	}
	w.Old = w.Node("mupdate")
	if err = w.fill(o.Mailboxes); err != nil {
		return nil, err
	}
	if err = w.StartAll(); err != nil {
		return nil, err
	}
	if o.Alone {
		return w, nil
	}
	args, err := cyrus.ClusterArgs(rig)
	if err != nil {
		return nil, err
	}
	master := w.Old.Addr(cyrus.MupdatePort)
	if !o.Machines {
		if w.line, err = dialogue.Listen(w.net.Host(50)+":"+strconv.Itoa(cyrus.MupdatePort), master); err != nil {
			return nil, err
		}
		master = w.line.Addr()
	}
	secret := filepath.Join(w.Dir, "old.password")
	if err = os.WriteFile(secret, []byte(w.Password()+"\n"), 0o600); err != nil {
		return nil, err
	}
	keys := map[string]string{"migration.master": master, "migration.authname": w.Admin(), "migration.password_file": secret}
	if o.Named {
		var hosts []string
		for _, n := range w.Frontends() {
			hosts = append(hosts, strconv.Quote(n.Host))
		}
		keys["migration.frontends"] = "[" + strings.Join(hosts, ",") + "]"
	}
	if o.Machines {
		keys["mupdate.proxies"] = w.Old.Host // as murderctl migrate redirect says
	}
	for _, id := range []string{"c1", "c2", "c3"} {
		for key, value := range keys {
			args = append(args, "--set", id+"/"+key+"="+value)
		}
	}
	w.Cluster, err = harness.New(harness.Options{Net: w.net, Args: append(args, o.Flags...)})
	return w, err
}

// fill gives old's map so many mailboxes before it runs. Cyrus writes the first, of which the others are copies: a file
// that is converted costs seconds, where each record written by itself would cost a wait for the disk.
func (w *World) fill(mailboxes int) error {
	if mailboxes == 0 {
		return nil
	}
	const first = "user.old000000.folder"
	if _, err := w.Old.ExecInput(first+"\t0 be0.rig.test!default owner\tlrswipkxtecdan\t\n", "ctl_mboxlist", "-u", "-L"); err != nil {
		return err
	}
	db := filepath.Join(w.Dir, w.Old.Name, "conf", "mailboxes.db")
	record, err := w.Old.Exec("cyr_dbtool", db, "twoskip", "show")
	if err != nil {
		return err
	}
	if !strings.Contains(record, "old000000") {
		return fmt.Errorf("no record of %s in %q", first, record)
	}
	var list strings.Builder
	for i := range mailboxes {
		list.WriteString(strings.ReplaceAll(record, "old000000", fmt.Sprintf("old%06d", i)))
	}
	flat := db + ".flat"
	if err := os.WriteFile(flat, []byte(list.String()), 0o666); err != nil {
		return err
	}
	if err := errors.Join(os.Chmod(flat, 0o666), os.Remove(db)); err != nil {
		return err
	}
	out, err := w.Old.Exec("cvt_cyrusdb", flat, "flat", db, "twoskip")
	if err == nil && strings.Contains(out, "ERROR") {
		err = errors.New(out)
	}
	return err
}

// Close ends all of it.
func (w *World) Close() error {
	var err error
	if w.Cluster != nil {
		err = w.Cluster.Close()
	}
	if w.line != nil {
		w.line.Close()
	}
	if w.Rig != nil {
		w.Rig.Close()
	}
	if w.net != nil {
		err = errors.Join(err, w.net.Release())
	}
	return err
}

// Lead turns the names of the MUPDATE server of some backends, be1 .., to our coordinators or back to old.
func (w *World) Lead(toOurs bool, backends ...string) error {
	if toOurs {
		return w.LeadTo(w.Cluster.Coordinators(), backends...)
	}
	return w.turn([]string{w.Old.Host}, backends)
}

// LeadTo turns them to some of our nodes.
func (w *World) LeadTo(nodes []string, backends ...string) error {
	var addrs []string
	for _, id := range nodes {
		host, _, err := net.SplitHostPort(w.Cluster.Addr(id, "mupdate"))
		if err != nil {
			return err
		}
		addrs = append(addrs, host)
	}
	return w.turn(addrs, backends)
}

func (w *World) turn(addrs, backends []string) error {
	for _, b := range backends {
		i, err := strconv.Atoi(b[len("be"):])
		if err != nil {
			return err
		}
		if err := w.Turn(name(i), addrs...); err != nil {
			return err
		}
	}
	return nil
}

// Names are the backends' names: be1 ..
func (w *World) Names() []string {
	var all []string
	for _, n := range w.Backends() {
		all = append(all, n.Name)
	}
	return all
}

// Migrate runs `murderctl migrate` as an operator who has seen the plan, at the node that leads.
func (w *World) Migrate(ctx context.Context, do string, args ...string) (answer admin.MigrationAnswer, err error) {
	if do == admin.MigrateTakeover {
		args = append(args, "--backup", filepath.Join(w.Dir, "before-{index}.snapshot"))
	}
	_, err = w.ask(ctx, &answer, append([]string{do, "--yes"}, args...)...)
	return answer, err
}

// Insist is Migrate as often as what stands against it may pass by itself: a backend that has written to old lately, a
// moment in which writes would wait for too long.
func (w *World) Insist(ctx context.Context, do string, args ...string) (answer admin.MigrationAnswer, err error) {
	for end := time.Now().Add(2 * patience); ; time.Sleep(queueEvery) {
		answer, err = w.Migrate(ctx, do, args...)
		if err == nil || time.Now().After(end) {
			return answer, err
		}
		lasting := func(o admin.Obstacle) bool { return o.Level == admin.ObstacleStop }
		if !strings.Contains(err.Error(), "try again") && (len(answer.Obstacles) == 0 || slices.ContainsFunc(answer.Obstacles, lasting)) {
			return answer, err
		}
	}
}

// Migration says where it stands. That the command fails where there is a problem is no error here.
func (w *World) Migration(ctx context.Context) (status admin.MigrationStatus, err error) {
	if told, err := w.ask(ctx, &status, "status"); !told {
		return status, err
	}
	return status, nil
}

// ask runs a command and decodes what it writes, if it writes something: one that is refused does, too.
func (w *World) ask(ctx context.Context, answer any, args ...string) (told bool, err error) {
	at, err := w.Cluster.Leader(ctx)
	if err != nil {
		return false, err
	}
	out, err := w.Cluster.Murderctl(ctx, at, append([]string{"migrate", "-o", "json"}, args...)...)
	if len(out) == 0 {
		return false, err
	}
	if bad := json.Unmarshal(out, answer); bad != nil {
		return false, errors.Join(err, fmt.Errorf("migrate %s: %w in %q", args[0], bad, out))
	}
	return true, err
}

// Rows is the whole map of a MUPDATE server, by name.
func (w *World) Rows(addr string) (map[string]mupdateline.Row, error) {
	c, err := mupdateline.Login(addr, w.Admin(), w.Password())
	if err != nil {
		return nil, err
	}
	defer c.Close()
	list, err := c.Do("LIST")
	if err != nil {
		return nil, fmt.Errorf("LIST of %s: %w", addr, err)
	}
	rows := make(map[string]mupdateline.Row, len(list))
	for _, r := range list {
		r.Tag = ""
		if before, twice := rows[r.Name]; twice {
			return nil, fmt.Errorf("%s lists %s twice: %v and %v", addr, r.Name, before, r)
		}
		rows[r.Name] = r
	}
	return rows, nil
}
