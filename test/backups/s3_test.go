//go:build cyrus

package backups

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"murder/test/kit/wait"
)

// bucket is a repository on an S3 server.
type bucket struct {
	location, credentialsFile string

	// Once the server has accepted writesLeft more objects, it refuses all others, or holds them until the client is gone.
	writesLeft atomic.Int64
	hold, held atomic.Bool
}

const unlimited = 1 << 60

func startBucket(t *testing.T) *bucket {
	store := s3mem.New()
	noError(t, store.CreateBucket("mail"))
	s3 := gofakes3.New(store).Server()

	b := &bucket{credentialsFile: filepath.Join(t.TempDir(), "credentials")}
	noError(t, os.WriteFile(b.credentialsFile, []byte("[default]\naws_access_key_id = id\naws_secret_access_key = key\n"), 0o600))
	b.writesLeft.Store(unlimited)

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPut || b.writesLeft.Add(-1) >= 0 {
			s3.ServeHTTP(w, r)
			return
		}

		io.Copy(io.Discard, r.Body)
		if b.hold.Load() {
			b.held.Store(true)
			<-r.Context().Done()
		}
		http.Error(w, "<Error><Code>QuotaExceeded</Code><Message>full</Message></Error>", http.StatusBadRequest)
	}))
	t.Cleanup(server.Close)
	b.location = "s3://" + server.Listener.Addr().String() + "/mail/backups?tls=off"
	return b
}

func (b *bucket) settings() []string {
	return []string{"c1/backup.mail.repository=" + b.location, "c1/backup.mail.credentials_file=" + b.credentialsFile}
}

// interruptRuns makes S3 fail at each write of a run in turn, and then kills the backup node during one. u1 is on be1, and has a backup.
func (s *site) interruptRuns(t *testing.T, b *bucket) {
	wantIntact := func() {
		t.Helper()
		b.writesLeft.Store(unlimited)
		wantText(t, s.ctl(t, "backup", "mail", "verify", "--all"), "found 0 faults")

		s.as(t, s.be1, "u1", "SELECT INBOX.f0", expungeAll, "EXPUNGE")
		wantText(t, s.restore(t, "user.u1.f0"), "restored 10 messages")
		s.backUp(t)
	}
	change := func(id string) {
		s.deliver(t, "small-"+id, 500, "u1")
		s.deliver(t, "large-"+id, 300_000, "u1")
	}

	for accepted := int64(0); ; accepted++ {
		change(fmt.Sprint(accepted))
		b.writesLeft.Store(accepted)
		out, err := s.Murderctl(t.Context(), s.at, "backup", "mail", "run")
		t.Logf("after %d writes: %v\n%s", accepted, err, out)
		if b.writesLeft.Load() >= 0 {
			noError(t, err)
			break
		}
		if !strings.Contains(fmt.Sprint(string(out), err), "QuotaExceeded") {
			t.Errorf("the run does not report that write %d has failed", accepted+1)
		}
		wantIntact()
	}

	change("killed")
	b.hold.Store(true)
	b.writesLeft.Store(1)
	go s.Murderctl(t.Context(), s.at, "backup", "mail", "run")
	wait.Until(t, patience, "the run has written an object", b.held.Load)
	noError(t, s.Kill("c1"))

	b.writesLeft.Store(unlimited)
	noError(t, s.Start("c1"))
	s.AwaitOutput(t, s.at, "backup mail restore u1 -o json", `"node": "c1"`)
	wantIntact()
}
