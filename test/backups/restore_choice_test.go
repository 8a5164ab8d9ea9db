//go:build cyrus

package backups

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"murder/internal/mailrepo"
)

// restoreFromBothNodes needs u1 and u2 on be1. c2 has saved u1. Then c3 has saved u2, who has moved since.
func (s *site) restoreFromBothNodes(t *testing.T) {
	s.as(t, s.be1, "u2", "SELECT INBOX.f0", expungeAll, "EXPUNGE")
	purge(t, s.be1)
	wantText(t, s.restore(t, "u2", "-o", "json"), `"node": "c3"`)
	s.wantMessages(t, s.be1, "u2", "INBOX.f0", 10)

	saved := time.Now().Format(time.RFC3339)
	awaitNextSecond(t)
	s.deliver(t, "later", 500, "u1", "u2")
	s.backUp(t, "u1")
	s.backUp(t, "u2")

	reinstall(t, s.be1)
	s.AwaitOutput(t, s.at, "backup mail restore --backend be1 --to be1", "2 accounts")
	wantText(t, s.restore(t, "--backend", "be1", "--to", "be1", "--at", saved), "restored 2 accounts")
	for _, user := range []string{"u1", "u2"} {
		s.wantMessages(t, s.be1, user, "INBOX.f0", 10)
		s.wantMessages(t, s.be1, user, "INBOX", 5)
		wantText(t, s.restore(t, user), "restored 1 message ")
	}
}

func TestRestoreOfAPart(t *testing.T) {
	t.Parallel()
	s := startSite(t, siteOptions{})
	s.as(t, s.be1, "cyrus", "CREATE user.u1", "CREATE user.u2")

	t.Run("a folder that was shared since", func(t *testing.T) {
		s.deliver(t, "delete", 500, "u1") // Cyrus could take its subject line for a command, so it is uploaded separately
		s.backUp(t)
		s.as(t, s.be1, "u1", "SELECT INBOX", expungeAll, "EXPUNGE", "SETACL INBOX u2 lr")

		wantText(t, s.restore(t, "u1"), "Skipped: user.u1, because it has been shared with u2 since")
		s.wantMessages(t, s.be1, "u1", "INBOX", 0)
		wantText(t, s.refusedRestore(t, "user.u1.mistyped"), "has no folder")

		s.restore(t, "u1", "--into", "user.u1")
		s.wantMessages(t, s.be1, "u1", "INBOX", 1)
	})

	t.Run("only and expunged", func(t *testing.T) {
		for _, folder := range []string{"INBOX.a", "INBOX.a.b", "INBOX.deleted"} {
			s.deliver(t, folder, 500, "u2")
			s.as(t, s.be1, "u2", "CREATE "+folder, "SELECT INBOX", "MOVE 1 "+folder)
		}
		s.deliver(t, "expunged", 500, "u2")
		s.deliver(t, "kept", 500, "u2")
		awaitNextSecond(t)
		s.as(t, s.be1, "u2", "SELECT INBOX", `STORE 1 +FLAGS (\Deleted \Flagged)`, "EXPUNGE", "DELETE INBOX.deleted")
		s.backUp(t)
		s.as(t, s.be1, "u2", "SELECT INBOX", expungeAll, "EXPUNGE", "DELETE INBOX.a.b", "DELETE INBOX.a")
		purge(t, s.be1)

		wantText(t, s.restore(t, "u2", "--only"), "restored 1 message ")
		wantText(t, s.restore(t, "user.u2.a", "--only"), "restored 1 message ")
		wantText(t, s.restore(t, "u2"), "restored 1 message ")
		wantText(t, s.restore(t, "u2", "--expunged"), "restored 2 messages")
		wantText(t, s.restore(t, "u2", "--expunged"), "restored 0 messages")
		for folder, count := range map[string]int{"INBOX": 2, "INBOX.a": 1, "INBOX.a.b": 1, "INBOX.deleted": 1} {
			s.wantMessages(t, s.be1, "u2", folder, count)
		}
		wantText(t, s.as(t, s.be1, "u2", "EXAMINE INBOX", "SEARCH FLAGGED UNDELETED SUBJECT expunged"), "SEARCH 2")
	})

	t.Run("a corrupt backup", s.restoreCorruptBackup)
}

func flipByte(t *testing.T, file string) {
	t.Helper()
	data := must[[]byte](t)(os.ReadFile(file))
	data[len(data)/2] ^= 1
	noError(t, os.WriteFile(file, data, 0o600))
}

// newest returns the last object that matches a pattern.
func (s *site) newest(t *testing.T, pattern string) string {
	t.Helper()
	files := must[[]string](t)(filepath.Glob(filepath.Join(s.repository, pattern)))
	return files[len(files)-1]
}

func (s *site) restoreCorruptBackup(t *testing.T) {
	users := []string{"u3", "u4", "u5", "u6"}
	s.as(t, s.be2, "cyrus", "CREATE user.u3", "CREATE user.u4", "CREATE user.u5", "CREATE user.u6")
	s.deliver(t, "first", 500, users...)
	s.backUp(t)
	earlier := time.Now().Format(time.RFC3339)
	awaitNextSecond(t)
	s.deliver(t, "second", 500, users...)
	s.deliver(t, "large", 400_000, "u3")
	s.backUp(t)

	directory := map[string]string{}
	for _, e := range must[*mailrepo.Run](t)(s.open(t).Latest(t.Context(), time.Now())).Accounts {
		directory[strings.TrimPrefix(string(e.Name), "user.")] = "accounts/" + e.ID
	}
	noError(t, os.Remove(s.newest(t, "large/*/*")))
	flipByte(t, s.newest(t, directory["u4"]+"/*.mail.*"))
	flipByte(t, s.newest(t, directory["u5"]+"/*.index.*"))

	s.as(t, s.be2, "u3", "SELECT INBOX", expungeAll, "EXPUNGE")
	purge(t, s.be2)
	wantText(t, s.refusedRestore(t, "u3"), "restored 2 messages", "not restored: user.u3: 1 message (UID 3)")
	s.wantMessages(t, s.be2, "u3", "INBOX", 2)

	reinstall(t, s.be2)
	s.AwaitOutput(t, s.at, "backup mail restore --backend be2 --to be2", "4 accounts")
	wantText(t, s.refusedRestore(t, "--backend", "be2", "--to", "be2"), "restored 3 accounts with 5 messages",
		"user.u3: 1 message (UID 3)", "user.u4: 1 message (UID 2)", "backup mail restore user.u5 --at")
	s.wantDeferred(t, "u5")

	// No other object is needed for the earlier backup.
	flipByte(t, s.newest(t, "runs/*.json.*"))
	flipByte(t, s.newest(t, "uid-floor*"))
	wantText(t, s.restore(t, "u5", "--at", earlier), "restored 1 account with 1 message ", "WARNING")
	restoreMap := append([]string{"backup", "mail", "restore", "--map"}, s.direct()...)
	wantText(t, s.fails(t, restoreMap...), "a run is skipped", "The map is from the backup of")
	wantText(t, s.fails(t, append(restoreMap, "--at", "2020-01-01")...), "no backup yet at that time")
	for user, count := range map[string]int{"u3": 2, "u4": 1, "u5": 1, "u6": 2} {
		s.wantMessages(t, s.be2, user, "INBOX", count)
		s.awaitDelivery(t, s.be2, "new", user)
	}
}
