package objstore

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"
)

const testCredentials = "[default]\naws_access_key_id = SECRETID\naws_secret_access_key = SECRETKEY\n"

func TestMain(m *testing.M) {
	minio.DefaultRetryUnit = time.Microsecond // it also pauses after its only attempt
	os.Exit(m.Run())
}

// A fault handles a request in place of the S3 server, to which it may pass it.
type fault func(w http.ResponseWriter, r *http.Request, s3 http.Handler)

type fakeS3 struct {
	*httptest.Server
	fault    atomic.Pointer[fault]
	requests atomic.Int32
}

func newFakeS3(t *testing.T, start func(*httptest.Server)) *fakeS3 {
	backend := s3mem.New()
	must(t, backend.CreateBucket("mail"))
	s3 := gofakes3.New(backend).Server()

	f := new(fakeS3)
	f.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.requests.Add(1)
		if r.Method == http.MethodPut && r.URL.RawQuery == "" && r.Header.Get("Content-MD5") == "" {
			t.Errorf("object lock would refuse %s: it has no checksum", r.URL)
		}
		if fault := f.fault.Load(); fault != nil {
			(*fault)(w, r, s3)
			return
		}
		s3.ServeHTTP(w, r)
	}))
	f.Config.ErrorLog = log.New(io.Discard, "", 0)
	start(f.Server)
	t.Cleanup(f.Close)
	return f
}

func (f *fakeS3) inject(do fault) { f.fault.Store(&do) }

func (f *fakeS3) open(t *testing.T, path string) *bucket {
	t.Helper()
	s, err := Open("s3://"+f.Listener.Addr().String()+path, Options{CredentialsFile: file(t, testCredentials), TempDir: t.TempDir()})
	must(t, err)
	b := s.(*bucket)
	b.pause = time.Microsecond
	return b
}

func plainBucket(t *testing.T) (*fakeS3, *bucket) {
	f := newFakeS3(t, (*httptest.Server).Start)
	return f, f.open(t, "/mail/site/one?tls=off")
}

func file(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// status responds with an S3 error that quotes the request's credentials, as some servers do.
func status(status int, code string) fault {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		message := "try later"
		if status < 500 {
			message = r.Header.Get("Authorization")
		}
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, message)
	}
}

// halfway transfers half of an upload or of a response, and then calls stop.
func halfway(stop func(*http.Request)) fault {
	return func(w http.ResponseWriter, r *http.Request, s3 http.Handler) {
		if r.Method == http.MethodPut {
			io.CopyN(io.Discard, r.Body, r.ContentLength/2)
			stop(r)
			return
		}
		whole := httptest.NewRecorder()
		s3.ServeHTTP(whole, r)
		maps.Copy(w.Header(), whole.Header())
		w.Header().Set("Content-Length", fmt.Sprint(whole.Body.Len()))
		w.WriteHeader(whole.Code)
		w.Write(whole.Body.Next(whole.Body.Len() / 2))
		w.(http.Flusher).Flush()
		stop(r)
	}
}

func cut(*http.Request) { panic(http.ErrAbortHandler) }

// twiceInThree lets only every third request succeed.
func twiceInThree(do fault) fault {
	var count atomic.Int32
	return func(w http.ResponseWriter, r *http.Request, s3 http.Handler) {
		if count.Add(1)%3 == 0 {
			s3.ServeHTTP(w, r)
			return
		}
		do(w, r, s3)
	}
}

func TestBucketConforms(t *testing.T) {
	t.Parallel()
	f, b := plainBucket(t)
	neighbour := f.open(t, "/mail/site/one-more/?tls=off")
	must(t, put(t.Context(), neighbour, "a", nil))

	conform(t, b, pageSize+10)
	wantList(t, neighbour, "", "a")
}

func TestBucketConformsDespiteFaults(t *testing.T) {
	for name, do := range map[string]fault{"500": status(500, "InternalError"), "503": status(503, "SlowDown"), "cut": halfway(cut)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, b := plainBucket(t)
			f.inject(twiceInThree(do))
			b.attempts = 100 // concurrent writers do not take turns
			conform(t, b, 10)
		})
	}
}

// MURDER_TEST_S3 names an empty prefix in a bucket with versioning and object lock. The credentials are in the environment.
func TestRealBucketConforms(t *testing.T) {
	location := os.Getenv("MURDER_TEST_S3")
	if location == "" {
		t.Skip("MURDER_TEST_S3 is not set")
	}
	s, err := Open(location, Options{TempDir: t.TempDir()})
	must(t, err)
	if versioned, _, err := Versioned(t.Context(), s); !versioned {
		t.Errorf("the bucket has no versioning: %v", err)
	}
	conform(t, s, 2*pageSize+10)
}

// operations are all requests of a store. The object "a" exists.
var operations = map[string]func(context.Context, Store) error{
	"write":  func(ctx context.Context, s Store) error { return put(ctx, s, "b", noise(1<<20)) },
	"read":   func(ctx context.Context, s Store) error { _, err := get(ctx, s, "a"); return err },
	"exists": func(ctx context.Context, s Store) error { _, err := s.Exists(ctx, "a"); return err },
	"list":   func(ctx context.Context, s Store) error { return s.List(ctx, "", func(string) error { return nil }) },
	"delete": func(ctx context.Context, s Store) error { return s.Delete(ctx, "c") },
	"status": func(ctx context.Context, s Store) error { _, _, err := Versioned(ctx, s); return err },
}

func wantFailures(t *testing.T, s Store, advice string) {
	t.Helper()
	for name, operation := range operations {
		err := operation(t.Context(), s)
		if err == nil || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), advice) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: got %v, want %q", name, err, advice)
		}
	}
}

func TestFailuresAreNotAbsentObjects(t *testing.T) {
	for _, c := range []struct {
		do       fault
		advice   string
		requests int
	}{
		{status(403, "AccessDenied"), "check the credentials", 1},
		{status(400, "ExpiredToken"), "check the credentials", 1},
		{status(400, "AuthorizationHeaderMalformed"), "?region=", 1},
		{status(404, "NoSuchBucket"), "bucket does not exist", 1},
		{status(503, "SlowDown"), "SlowDown", 7},
		{func(w http.ResponseWriter, r *http.Request, _ http.Handler) { http.NotFound(w, r) }, "any proxy", 1},
	} {
		f := newFakeS3(t, (*httptest.Server).Start)
		f.inject(func(w http.ResponseWriter, r *http.Request, s3 http.Handler) {
			io.Copy(io.Discard, r.Body)
			c.do(w, r, s3)
		})
		wantFailures(t, f.open(t, "/mail?tls=off&region=here"), c.advice)
		if got, want := int(f.requests.Load()), c.requests*len(operations); got != want {
			t.Errorf("%s: %d requests, want %d", c.advice, got, want)
		}
	}

	f := newFakeS3(t, (*httptest.Server).Start)
	wantFailures(t, f.open(t, "/other?tls=off"), "bucket does not exist")
}

func TestHangingServer(t *testing.T) {
	t.Parallel()
	f, patient := plainBucket(t)
	data := noise(64 << 10)
	must(t, put(t.Context(), patient, "a", data))
	hang := func(*http.Request) { <-t.Context().Done() }
	b := f.open(t, "/mail/site/one?tls=off&region=here")
	b.stall, b.attempts = 30*time.Millisecond, 2

	f.inject(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) { hang(r) })
	wantFailures(t, b, "timeout")

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := patient.Exists(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("after the caller's deadline: %v", err)
	}

	b = f.open(t, "/mail/site/one?tls=off&region=here")
	b.stall, b.attempts = 300*time.Millisecond, 20 // a busy machine also stalls
	f.inject(twiceInThree(halfway(hang)))
	must(t, put(t.Context(), b, "b", data))
	wantObject(t, b, "b", data)
	wantList(t, b, "", "a", "b")
}

func TestDownloadDoesNotJoinTwoVersions(t *testing.T) {
	f, b := plainBucket(t)
	must(t, put(t.Context(), b, "a", []byte("the first")))
	f.inject(halfway(cut))
	r, err := b.Open(t.Context(), "a")
	must(t, err)
	defer r.Close()

	f.fault.Store(nil)
	must(t, put(t.Context(), b, "a", []byte("another one")))
	if got, err := io.ReadAll(r); !errors.Is(err, errCannotResume) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestListNoticesAServerThatDoesNotAdvance(t *testing.T) {
	f, b := plainBucket(t)
	must(t, put(t.Context(), b, "a", nil))
	f.inject(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		io.WriteString(w, `<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>x</NextContinuationToken>
			<Contents><Key>site/one/a</Key></Contents></ListBucketResult>`)
	})
	if err := operations["list"](t.Context(), b); !errors.Is(err, errUnsorted) {
		t.Error(err)
	}
}

func TestUploadUsesConstantMemory(t *testing.T) {
	f, b := plainBucket(t)
	must(t, put(t.Context(), b, "a", nil))
	f.inject(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) { io.Copy(io.Discard, r.Body) })
	data := bytes.Repeat([]byte{1}, 32<<20)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	must(t, put(t.Context(), b, "a", data))
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 8<<20 {
		t.Errorf("%d bytes allocated for %d", allocated, len(data))
	}
}

func TestTLS(t *testing.T) {
	f := newFakeS3(t, (*httptest.Server).StartTLS)
	wantFailures(t, f.open(t, "/mail"), "?ca_file=")
	wantFailures(t, newFakeS3(t, (*httptest.Server).Start).open(t, "/mail"), "?tls=off")

	ca := file(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: f.Certificate().Raw})))
	b := f.open(t, "/mail?region=eu-test-1&ca_file="+ca)
	f.inject(func(w http.ResponseWriter, r *http.Request, s3 http.Handler) {
		if signed := r.Header.Get("Authorization"); !strings.Contains(signed, "/eu-test-1/") {
			t.Errorf("not signed for the region: %s", signed)
		}
		s3.ServeHTTP(w, r)
	})
	must(t, put(t.Context(), b, "a", []byte("text")))
	wantObject(t, b, "a", []byte("text"))
}

func TestVersioned(t *testing.T) {
	_, b := plainBucket(t)
	for _, want := range []bool{false, true} {
		if versioned, isBucket, err := Versioned(t.Context(), b); versioned != want || !isBucket || err != nil {
			t.Errorf("got %v, %v, %v, want %v", versioned, isBucket, err, want)
		}
		must(t, b.client.EnableVersioning(t.Context(), b.name))
	}
}
