package auth

import (
	"errors"
	"testing"
)

// The client decides when a SCRAM exchange ends, which can be long after its password was verified.
func TestLockDuringAnExchange(t *testing.T) {
	for protocol, want := range map[string]error{"imap": ErrRejected, "lmtp": nil} {
		locked, conn := false, local
		conn.Protocol = protocol
		x, err := mechanisms(t, Config{Locked: func(string) bool { return locked }}).Start(t.Context(), ScramSHA256, conn)
		if err != nil {
			t.Fatal(err)
		}
		client, err := NewScramClient(ScramSHA256, "alice", "secret", "")
		if err != nil {
			t.Fatal(err)
		}
		_, message, err := client.Start()
		for i := 0; i < 2 && err == nil; i++ {
			if message, _, err = x.Next(message); err == nil {
				message, err = client.Next(message)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		locked = true
		if _, done, err := x.Next(message); !errors.Is(err, want) || done != (want == nil) {
			t.Errorf("%s: done is %v, error %v, want %v", protocol, done, err, want)
		}
	}
}
