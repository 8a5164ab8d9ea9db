//go:build cyrus

package moves

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/internal/brake"
	"murder/test/cyrus"
)

func TestForgetKeepsWhatAFencedBackendHas(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee")
	s.as(t, s.be1, "cyrus", "CREATE user.kim")
	s.replay(t)
	s.as(t, s.be1, "cyrus", "CREATE user.lee")
	s.put(t, s.be1, "lee", "INBOX", "late")
	s.failOver(t)

	out, err := s.Murderctl(t.Context(), s.at, "doctor")
	if err == nil {
		t.Error("doctor finds no problem")
	}
	wantIn(t, string(out), "murderctl backend return "+s.be1.Server+"\n    -> if its disks are lost: murderctl backend forget")
	s.refused(t, "has user.lee; murderctl backend return "+s.be1.Server+" copies them", "backend", "forget", s.be1.Server, "--yes")
	s.be1.Kill()
	s.refused(t, "cannot ask "+s.be1.Server, "backend", "forget", s.be1.Server)
	s.ctl(t, "backend", "forget", s.be1.Server, "--yes")
	wantIn(t, s.ctl(t, "backend", "replica", "list", "-o", "json"), `"left_behind"`)
}

// Cyrus has crashed in a user's rename and in a deletion, before it told the map and the replica.
func TestForgetCompletesInterruptedRenames(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee", "max")
	for _, user := range []string{"kim", "lee", "max"} {
		s.as(t, s.be1, "cyrus", "CREATE user."+user, "CREATE user."+user+".Sent")
		s.put(t, s.be1, user, "INBOX", user)
		s.put(t, s.be1, user, "INBOX.Sent", "sent")
	}
	s.replay(t)
	s.put(t, s.be2, "max", "INBOX", "only on the replica")

	deleted := fmt.Sprintf("DELETED.user.lee.%08X", time.Now().Unix())
	for from, to := range map[string]string{"user.kim": "user.kit", "user.lee": deleted, "user.max": "user.mia"} {
		s.as(t, s.be1, "cyrus", "SYNCAPPLY LOCAL_RENAME %(OLDMBOXNAME "+from+" NEWMBOXNAME "+to+" PARTITION default)")
	}
	s.refused(t, "exit status 1", "backend", "reconcile", s.be1.Server)

	s.refused(t, s.be2.Server+" has user.max", "backend", "forget", s.be1.Server, "user.max", "--yes")
	s.refused(t, "2 of them without telling the map (user.kim is now user.kit)", "backend", "forget", s.be1.Server)
	s.ctl(t, "backend", "forget", s.be1.Server, "--yes")
	listed := strings.Fields(s.as(t, s.be2, "cyrus", `LIST "" *`))
	for name, want := range map[string]bool{"user.kim": false, "user.kit": true, "user.lee": false, deleted: true, "user.max": true} {
		if got := slices.Contains(listed, name); got != want {
			t.Errorf("the replica has %s: %v, want %v", name, got, want)
		}
	}

	// The manual's way back to the old state.
	s.as(t, s.be1, "cyrus", "RENAME user.kit user.kim")
	s.ctl(t, "mailbox", "undelete", "lee", "--yes")
	s.AwaitEqual(t)
	for _, user := range []string{"kim", "lee"} {
		s.wantMail(t, user, "INBOX", user)
		s.wantMail(t, user, "INBOX.Sent", "sent")
	}
}

// loseFolders fails over, gives kim's inbox a name, and lets the successor lose more of its folders than the brake allows.
func (s returnSite) loseFolders(t *testing.T, inbox string) {
	t.Helper()
	create := []string{"CREATE user.kim"}
	var remove []string
	if inbox != "user.kim" {
		remove = append(remove, "RENAME user.kim "+inbox)
	}
	for i := range brake.Limit(0) + 1 {
		create, remove = append(create, fmt.Sprint("CREATE user.kim.f", i)), append(remove, fmt.Sprint("SYNCAPPLY LOCAL_UNMAILBOX ", inbox, ".f", i))
	}
	s.as(t, s.be1, "cyrus", create...)
	s.put(t, s.be1, "kim", "INBOX.f0", "early")
	s.replay(t)
	s.failOver(t)
	s.as(t, s.be2, "cyrus", remove...)
	s.reconcile(t, s.be2)
}

func TestDiscardKeepsFoldersThatTheSuccessorHasLost(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim")
	s.loseFolders(t, "user.kim")
	s.refused(t, "add --restore-missing", "backend", "return", s.be1.Server, "--discard", "--yes")
	s.wantCopies(t, s.be1, "kim", "INBOX.f0", 1, "early")
	s.ctl(t, "backend", "return", s.be1.Server, "--restore-missing", "--yes")
	s.AwaitEqual(t)
	s.wantMail(t, "kim", "INBOX.f0", "early")
}

// No reconciliation has run since the successor lost the folder, so the map still has it.
func TestReturnKeepsAFolderWhoseLossIsUnnoticed(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.work")
	s.put(t, s.be1, "kim", "INBOX.work", "early")
	s.replay(t)
	s.failOver(t)
	s.reconcile(t, s.be2)
	s.as(t, s.be2, "cyrus", "SYNCAPPLY LOCAL_UNMAILBOX user.kim.work")

	for _, flag := range []string{"--rejoin", "--discard"} {
		s.refused(t, "has lost user.kim.work", "backend", "return", s.be1.Server, flag, "--yes")
		s.wantCopies(t, s.be1, "kim", "INBOX.work", 1, "early")
	}

	s.reconcile(t, s.be2)
	s.ctl(t, "backend", "return", s.be1.Server, "--discard", "--yes")
	s.wantMail(t, "kim", "INBOX.work", "early")
}

func TestRejoinKeepsLostFoldersOfARenamedUser(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim")
	s.loseFolders(t, "user.kira")
	for _, flags := range [][]string{{"--rejoin"}, {"--restore-missing", "--discard"}} {
		s.refused(t, "its backend has lost it", append([]string{"backend", "return", s.be1.Server, "--yes"}, flags...)...)
		s.wantCopies(t, s.be1, "kim", "INBOX.f0", 1, "early")
	}
}

func TestRestoredInboxKeepsItsSurvivingFolders(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "max")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.max", "CREATE user.kim.work", "SETACL user.kim.work max lr")
	s.put(t, s.be1, "kim", "INBOX.work", "early")
	s.replay(t)
	s.put(t, s.be1, "kim", "INBOX.work", "late")
	s.failOver(t)
	s.as(t, s.be2, "cyrus", "SYNCAPPLY LOCAL_UNMAILBOX user.kim")
	s.reconcile(t, s.be2)

	s.ctl(t, "backend", "return", s.be1.Server, "--restore-missing", "--yes")
	s.AwaitEqual(t)
	s.wantMail(t, "max", "user.kim.work", "early", "late")
}

func TestReturnRestoresWhatTheSuccessorHasLost(t *testing.T) {
	t.Parallel()
	s := startReturnSite(t, "kim", "lee", "max", "ned", "nina")
	s.as(t, s.be1, "cyrus", "CREATE user.kim", "CREATE user.kim.pay", "SETACL user.kim.pay max lr", "CREATE user.kim.plans", "SETACL user.kim.plans max lr",
		"CREATE user.lee", "CREATE user.max", "CREATE user.ned", "CREATE user.ned.work")
	s.put(t, s.be1, "ned", "INBOX.work", "task")
	s.put(t, s.be1, "kim", "INBOX", "early")
	s.put(t, s.be1, "kim", "INBOX.plans", "plan")
	s.put(t, s.be1, "lee", "INBOX", "private")
	s.replay(t)
	s.put(t, s.be1, "kim", "INBOX", "late")
	s.failOver(t)
	s.as(t, s.be2, "cyrus", "SETACL user.lee cyrus x", "DELETE user.lee", "CREATE user.lee", "RENAME user.ned user.nina")
	s.as(t, s.be2, "kim", "DELETEACL INBOX.pay max", "RENAME INBOX.plans INBOX.secret", "DELETEACL INBOX.secret max")
	s.put(t, s.be2, "kim", "INBOX", "lost.1")
	s.put(t, s.be2, "kim", "INBOX", "lost.2")
	used := s.statusItem(t, s.be2, "kim", "INBOX", "UIDNEXT")
	s.be2.Kill()
	noError(t, s.be2.Erase(cyrus.AllData))
	noError(t, s.be2.Start())
	s.exec(t, s.be2, "ctl_mboxlist", "-m")
	s.reconcile(t, s.be2)

	s.refused(t, "murderctl backend return "+s.be1.Server+" --restore-missing", "backend", "forget", s.be2.Server, "user.nina", "--yes")
	s.refused(t, "add --restore-missing", "backend", "return", s.be1.Server, "--yes")
	s.deliver(t, "kim", "deferred", 451)
	out, _ := s.Murderctl(t.Context(), s.at, "doctor") // it exits with 1
	// lee is not one of them, because the name has a new owner.
	wantIn(t, string(out), "older copies of 3 users", "if that is impossible: murderctl backend return "+s.be1.Server+" --restore-missing")
	_, err := s.Murderctl(t.Context(), s.at, "backend", "return", s.be1.Server, "--restore-missing", "--yes")
	wantIn(t, fmt.Sprint(err), "data of 1 user is only on "+s.be1.Server,
		"user.lee stays on "+s.be1.Server+": its backend has lost it, and the history cannot confirm the owner")
	s.AwaitEqual(t)
	s.wantMail(t, "kim", "INBOX", "early", "late")
	s.wantMail(t, "kim", "INBOX.secret", "plan")
	s.wantMail(t, "nina", "INBOX.work", "task")
	s.wantMail(t, "max", "INBOX")
	s.wantNoAccess(t, "max", "user.kim.pay")
	s.wantNoAccess(t, "max", "user.kim.secret")
	s.wantNoAccess(t, "lee", "INBOX")
	if next := s.statusItem(t, s.be2, "kim", "INBOX", "UIDNEXT"); next < used {
		t.Errorf("the restored inbox continues with UID %d, but the lost one had reached %d", next, used)
	}
	s.deliver(t, "kim", "new", 250)
}
