package operator

import (
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/mbox"
	"murder/test/kit/pairstate"
)

// D7: a move may last; an alarm comes after a quarter of an hour, and nothing ends it by itself.
func TestTransferAlarm(t *testing.T) {
	t.Parallel()
	m := fsm.New()
	index := uint64(0)
	at := func(clock time.Duration, c fsm.Command) {
		t.Helper()
		index++
		if _, err := m.Apply(index, fsm.AppendBatch(nil, uint64(clock.Milliseconds()), []fsm.Envelope{{Command: c}})); err != nil {
			t.Fatal(err)
		}
	}
	at(0, fsm.MailboxWrite{Write: act("user.m", "b1!p", "s1")})
	at(0, fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.Deactivate, Name: "user.m", Location: "b1!p", By: by("b1", "s1")}})
	at(0, fsm.MailboxWrite{Write: mbox.Write{Kind: mbox.EndSession, By: by("b1", "s1")}})
	for _, c := range []struct {
		after time.Duration
		alarm bool
	}{{10 * time.Minute, false}, {transferAlarm - time.Second, false}, {transferAlarm, true}, {24 * time.Hour, true}} {
		at(c.after, fsm.Tick{})
		f := finder{now: time.Now()}
		f.records(m.View())
		if alarm := len(f.list) == 1 && f.list[0].Kind == "transfer"; alarm != c.alarm || len(f.list) > 1 {
			t.Errorf("after %v: %+v", c.after, f.list)
		}
		if e, _ := m.View().Get("user.m"); e.State != mbox.Reserved {
			t.Errorf("after %v the record is %+v", c.after, e)
		}
	}
}

// A coordinator that has just joined votes after some seconds. Who asks before that needs no further one.
func TestCoordinatorsThatJoin(t *testing.T) {
	t.Parallel()
	status := func(voters int, others ...admin.NodeStatus) admin.Status {
		return admin.Status{ClusterID: "c", Leader: "c1", Voters: voters, VotersUp: voters, Quorum: voters/2 + 1,
			Nodes: append([]admin.NodeStatus{{ID: "c1", Synced: true}}, others...)}
	}
	joins := admin.NodeStatus{ID: "c2", Synced: true, AwaitsVote: true}
	lost := admin.NodeStatus{ID: "c2", AwaitsVote: true, Error: "timeout"}
	for _, c := range []struct {
		name  string
		s     admin.Status
		level string
	}{
		{"one alone", status(1), admin.LevelProblem},
		{"a second joins", status(1, joins), admin.LevelNotice},
		{"a third joins", status(2, joins), admin.LevelNotice},
		{"the second is away", status(1, lost), admin.LevelProblem},
	} {
		f := finder{now: time.Now()}
		f.cluster(c.s)
		if len(f.list) == 0 || f.list[0].Kind != "quorum" || f.list[0].Level != c.level {
			t.Errorf("%s: %+v", c.name, f.list)
		}
	}
}

func by(server mbox.Server, session string) mbox.Session {
	return mbox.Session{ID: session, Identity: "cyrus", Servers: []mbox.Server{server}}
}

func act(name mbox.Name, at mbox.Location, session string) mbox.Write {
	return mbox.Write{Kind: mbox.Activate, Name: name, Location: at, By: by(at.Server(), session)}
}

func TestReporterIsNamedOnce(t *testing.T) {
	t.Parallel()
	twice := []admin.Finding{{Detail: "fails"}, {Detail: "fails"}}
	got := ofNodes([]admin.NodeStatus{{ID: "c1", Findings: twice}, {ID: "c2", Findings: twice}}, nil)
	if len(got) != 1 || got[0].Detail != "on c1, c2: fails" {
		t.Errorf("got %+v", got)
	}
}

func TestBackupComesBeforeForget(t *testing.T) {
	t.Parallel()
	const forget = "; if no backup has them, or they are not wanted: murderctl backend forget a"
	for want, c := range map[string]struct {
		state   pairstate.Changes
		missing mbox.Name
		backups bool
	}{
		"b lacks them too: restore them from a backup: murderctl backup mail restore --backend a --to a" + forget: {pairstate.Active, "user.jane", true},

		"restore --backend a --to b" + forget:                   {pairstate.FailedOver, "user.jane", true},
		"restore user.jane.Sent" + forget:                       {pairstate.Active, "user.jane.Sent", true},
		"if the mailboxes are gone: murderctl backend forget a": {pairstate.Active, "user.jane", false},
	} {
		f := finder{hasMailBackups: c.backups}
		steps := f.lastResorts(c.state.Apply(t, fsm.Version8).State(), "a", []mbox.Entry{{Name: c.missing}}, "if the mailboxes are gone")
		if got := admin.Sentence(steps); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
