package config

import (
	"strings"
	"testing"
)

func TestMailBackupKeys(t *testing.T) {
	t.Parallel()
	const valid = "[node]\ndevelopment = true\n[move]\nauthname = 'cyrus'\npassword = 'p'\n[backup.mail]\n"
	const mounted = valid + "repository = '/not/mounted'\n"
	for text, want := range map[string]string{
		mounted: "",
		valid + "repository = 's3://s3.example.org/bucket'":        "",
		valid + "repository = 's3://s3.example.org'":               "want an absolute path",
		valid + "repository = 'backups'":                           "want an absolute path",
		valid + "repository = 's3://id:SECRET@example.org/b'":      "credentials do not belong",
		"[backup.mail]\nrepository = '/b'":                         "move.authname",
		"[node]\nrole = 'agent'\n[backup.mail]\nrepository = '/b'": "only a coordinator",
		mounted + "start = '25:00'":                                "not a time of day",
		mounted + "every = '0s'":                                   "too short",
		mounted + "keep_days = 0":                                  "keep_days",
		mounted + "rate = 50":                                      "less than 1kB/s",
		mounted + "verify_percent = 101":                           "out of range",
	} {
		_, err := Parse([]byte(text), "f")
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET")) {
			t.Errorf("%s\ngot %v, want %q", text, err, want)
		}
	}
}
