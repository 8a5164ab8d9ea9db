package replica

import (
	"context"
	"testing"
	"time"

	"murder/internal/mbox"
)

const longEnough = time.Minute

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), longEnough)
	t.Cleanup(cancel)
	return ctx
}

func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(longEnough); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("never happened: %s", what)
		}
	}
}

func activate(name string) mbox.Write {
	return mbox.Write{Kind: mbox.Activate, Name: mbox.Name(name), Location: "b1!default", ACL: "anyone\tlrs\t",
		By: mbox.Session{ID: "s-" + name, Identity: "cyrus", Servers: []mbox.Server{"b1"}}}
}
