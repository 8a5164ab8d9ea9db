package config

import (
	"os"
	"path/filepath"
	"testing"
)

func TestDowngradeCheckReportsAnAgentsReplicationPort(t *testing.T) {
	for _, c := range []struct {
		version, role, listen string
		problems              int
	}{
		{"0.4.0", "agent", `["127.0.0.1:2006"]`, 1},
		{"94a61242", "agent", `["127.0.0.1:2006"]`, 1},
		{"0.3.0", "agent", `["127.0.0.1:2006"]`, 1}, // the whole section is unknown
		{"0.4.0", "agent", `[]`, 0},
		{"0.4.0", "coordinator", "[':2005']\n[tls]\ncert_file = 'cert.pem'", 0},
		{"0.5.0", "coordinator", `[":2005"]`, 1}, // it generates no certificate
	} {
		file := filepath.Join(t.TempDir(), "murderd.toml")
		text := "[node]\nrole = '" + c.role + "'\n[replication]\nlisten = " + c.listen + "\n"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		problems, err := UnknownTo(c.version, file)
		if err != nil || len(problems) != c.problems {
			t.Errorf("%+v: got %v, %v", c, problems, err)
		}
	}
}
