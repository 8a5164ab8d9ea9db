package upgrade

import (
	"encoding/json"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/cluster/members/membership"
	"murder/cluster/pairs/replication"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/internal/recent"
	"murder/test/kit/harness"
	"murder/test/kit/lmtpline"
	"murder/test/kit/safety"
	"murder/test/kit/wait"
)

// From cluster version 7 on, a fixture also has pinned keys, the record of a protected pair in Raft and at its witness,
// and a frontend's delivery records.
const (
	witnessID      = "a1"
	witnessFile    = "witness.json"
	protectionFile = "protection.json"
	traceDir       = "trace"

	activeServer  = "be2.rig.test"
	replicaServer = "be1.rig.test"
	tracedID      = "traced@example.org"
)

func recordProtection(t *testing.T, c *harness.Cluster, dir string) {
	t.Helper()
	host := strings.TrimSuffix(c.Addr("f1", "mupdate"), "21:3905") + "99"
	config := "[mupdate]\nlisten = [\"" + host + ":3905\"]\n" +
		"[mupdate.identities.local]\nrole = \"backend\"\nservers = [\"" + replicaServer + "\"]\npassword = \"only-here\"\n"
	must(t, c.Join(t.Context(), witnessID, "agent", host, config))
	ctl(t, c, "node backends", witnessID, replicaServer)

	var record fsm.Protection
	wait.Until(t, 2*patience, "a protected pair with a witness", func() bool {
		record, _ = currentState(t, c).Protection(activeServer)
		return record.Status == fsm.ProtectionIn && record.Witness == witnessID && record.Announced == 0
	})

	inRaft, err := json.Marshal(record)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, protectionFile), inRaft, 0o644))
	atWitness, err := os.ReadFile(filepath.Join(c.Dir, witnessID, "data", witnessFile))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, witnessFile), atWitness, 0o644))
}

func recordTrace(t *testing.T, c *harness.Cluster, dir string) {
	t.Helper()
	conn, err := lmtpline.Dial(c.Addr("f1", "lmtp"))
	must(t, err)
	_, err = conn.Deliver("Message-ID: <"+tracedID+">\r\n\r\nHello.\r\n", "u2", "unknown")
	must(t, err)
	must(t, conn.Close())

	must(t, c.Stop("f1")) // which saves the records
	must(t, os.CopyFS(filepath.Join(dir, traceDir), os.DirFS(filepath.Join(c.Dir, "f1", "data", traceDir))))
	must(t, c.Start("f1"))
}

func checkProtection(t *testing.T, dir, name string, v *fsm.View) {
	t.Helper()
	want := decodeFile[fsm.Protection](t, dir, protectionFile)
	if got, _ := v.Protection(activeServer); got != want || got.Status != fsm.ProtectionIn {
		t.Errorf(safety.Violation+"%s: the pair's record is %+v, the release had %+v", name, got, want)
	}
	witnessed := decodeFile[map[mbox.Server]fsm.Protection](t, dir, witnessFile)[activeServer]
	if witnessed.Status != fsm.ProtectionIn || witnessed.Round != want.Round {
		t.Errorf(safety.Violation+"the witness's record is %+v, and that in Raft %+v", witnessed, want)
	}

	for n := range v.Nodes {
		if len(membership.PinOf(n).Keys) == 0 {
			t.Errorf(safety.Violation+"%s: node %s has no pinned key", name, n.ID)
		}
	}
	if n, _ := v.Node(witnessID); !slices.Equal(n.Backends(), []mbox.Server{replicaServer}) {
		t.Errorf(safety.Violation+"%s: the agent may write for %v", name, n.Backends())
	}
}

// checkPolicy and checkSettled are for cluster version 8 and later.
func checkPolicy(t *testing.T, name string, v *fsm.View) {
	t.Helper()
	if b, _ := v.Backend(activeServer); b.Policy != (fsm.PairPolicy{SyncChosen: true, DefaultFailover: true}) {
		t.Errorf("%s: the pair's policy is %+v", name, b.Policy)
	}
}

func checkSettled(t *testing.T, name string, v *fsm.View) {
	t.Helper()
	if point := replication.Last(v, activeServer, replicaServer); point.Settled.IsZero() {
		t.Errorf("%s: the pair's replication point is %+v", name, point)
	}
}

func checkTrace(t *testing.T, dir string) {
	t.Helper()
	var log recent.Log
	log.Persist(recent.Storage{
		Dir:    filepath.Join(dir, traceDir),
		Limits: func() (time.Duration, int64) { return 100 * 365 * 24 * time.Hour, 1 << 30 },
		Spare:  func() int64 { return math.MaxInt32 },
		Log:    slog.New(slog.DiscardHandler),
	})
	must(t, log.Close(t.Context())) // it has then listed the files

	for kind, want := range map[recent.Kind]recent.Delivery{
		recent.Deliveries: {To: "u2", Code: 250, MessageID: tracedID, Backend: activeServer},
		recent.Refusals:   {To: "unknown", Code: 550},
	} {
		var got []recent.Delivery
		log.Scan(t.Context(), kind, recent.Query{}, func(d *recent.Delivery) bool {
			kept := d.Clone()
			got = append(got, recent.Delivery{To: kept.To, Code: kept.Code, MessageID: kept.MessageID, Backend: kept.Backend})
			return true
		})
		if !slices.Equal(got, []recent.Delivery{want}) {
			t.Errorf("the delivery records are %+v, want %+v", got, want)
		}
	}
}
