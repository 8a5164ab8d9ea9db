package config

import "testing"

func TestIntervalMayBeNegative(t *testing.T) {
	var imap IMAP
	if err := imap.ProbeInterval.UnmarshalText([]byte("-1s")); err != nil || !imap.ProbeInterval.Never() {
		t.Errorf("%v: %v", imap.ProbeInterval, err)
	}
	if err := imap.ProbeInterval.UnmarshalText([]byte("often")); err == nil {
		t.Error("a word was accepted")
	}
}
