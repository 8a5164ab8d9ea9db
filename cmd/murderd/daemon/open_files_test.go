package daemon

import (
	"slices"
	"testing"

	"murder/internal/config"
	"murder/internal/openfiles"
)

func withAllProtocols() *config.Config {
	c := config.Default(config.Both)
	for _, l := range c.Listeners() {
		*l.Addrs = []string{l.Key}
	}
	c.SMTPAuth.Socket = "smtp_auth.socket"
	return c
}

func TestEveryProtocolHasAFileBudget(t *testing.T) {
	c := withAllProtocols()
	for _, l := range c.Listeners() {
		if !slices.ContainsFunc(fileDemands(c), func(d openfiles.Demand) bool { return d.Protocol == l.Protocol() }) {
			t.Errorf("fileDemands lacks %s", l.Protocol())
		}
		silent := l.TLS || l.Protocol() == "smtp_auth" // there, only a closed connection is a temporary failure
		if got := busyResponse(c, l.Protocol(), l.Key); (got == "") != silent {
			t.Errorf("%s refuses with %q", l.Key, got)
		}
	}
}

func TestFileLimitWarning(t *testing.T) {
	shipped := hardLimit(readUnit([]string{"../../../deploy/systemd"}).openFiles)
	if err := checkFileLimit(withAllProtocols(), shipped); err != nil || shipped == openfiles.Unlimited {
		t.Errorf("the shipped unit allows %d: %v", shipped, err)
	}
	for _, tc := range []struct {
		role, limit       string
		development, warn bool
	}{
		{config.Frontend, "20000", false, true},
		{config.Frontend, "20000", true, false},
		{config.Frontend, "256", true, true},
		{config.Frontend, "1024:524288", false, false},
		{config.Frontend, "infinity", false, false},
		{config.Coordinator, "20000", false, false},
		{config.Agent, "1024", false, true},
	} {
		c := config.Default(tc.role)
		c.Node.Development = tc.development
		if err := checkFileLimit(c, hardLimit(tc.limit)); (err != nil) != tc.warn {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}

func TestConfigCheckNotesFileLimit(t *testing.T) {
	if exists("/run/systemd/system") || openfiles.Limit() == openfiles.Unlimited {
		t.Skip("the limit of this process may not apply")
	}
	c := config.Default(config.Coordinator)
	for clients, want := range map[int]int{1: 0, openfiles.Limit(): 1} {
		c.MUPDATE.MaxConnections = clients
		if notes := openFilesNotes(c); len(notes) != want {
			t.Errorf("%d clients: %v", clients, notes)
		}
	}
}
