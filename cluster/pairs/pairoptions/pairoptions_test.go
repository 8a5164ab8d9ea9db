package pairoptions

import (
	"strings"
	"testing"

	"murder/internal/cyrusconf/profile"
	"murder/internal/mbox"
)

func TestFindings(t *testing.T) {
	type options = map[string]string
	backend := profile.Profile{Server: "be1", Options: options{"smtp_backend": "host", "postuser": "bb", "readonly": "no"}}
	for _, c := range []struct {
		replica       profile.Profile
		level, detail string
	}{
		{profile.Profile{Options: options{"postuser": ""}}, "notice", `postuser is unset instead of "bb"`},
		{profile.Profile{Options: options{"smtp_backend": "sendmail"}}, "problem", `"sendmail" instead of "host"`},
		{profile.Profile{Options: options{"readonly": "yes"}, ReadOnly: true}, "problem", "cannot take over"},
		{profile.Profile{Unreadable: true}, "notice", "not compared"},
	} {
		got := judge(backend, c.replica)
		if len(got) != 1 || got[0].Level != c.level || !strings.Contains(got[0].Detail, c.detail) {
			t.Errorf("got %+v, want a %s with %q", got, c.level, c.detail)
		}
	}

	if got := judge(backend, profileOf(nil, "be2")); len(got) > 0 {
		t.Errorf("a replica without an agent has %+v", got)
	}
}

func TestOnlyAServersAgentReportsForIt(t *testing.T) {
	from := func(granted mbox.Server, mta string) *report {
		return &report{profile: profile.Profile{Server: "be1", SMTPHost: mta}, servers: []mbox.Server{granted}}
	}
	for want, reports := range map[string][]*report{
		"own": {from("be2", "other"), from("be1", "own")},
		"":    {from("be1", "first"), from("be1", "second")},
	} {
		if got := profileOf(reports, "be1").SMTPHost; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
