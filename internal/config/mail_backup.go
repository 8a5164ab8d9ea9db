package config

import (
	"path/filepath"
	"strings"
	"time"
)

// DefaultBackupKey is the default of backup.mail.key_file.
const DefaultBackupKey = "/etc/murder/backup.key"

// MailBackup is this coordinator's repository of mail, and its schedule.
type MailBackup struct {
	Repository      string   `toml:"repository" doc:"A directory, or s3://HOST/BUCKET/PREFIX. Each backup node needs its own. \"\" for none."`
	KeyFile         string   `toml:"key_file" doc:"The key that encrypts the repository. murderctl backup mail init generates it. Without a copy of it, no backup can be read."`
	CredentialsFile string   `toml:"credentials_file" doc:"File with the credentials for S3."`
	Backends        []string `toml:"backends" doc:"The backends to back up. Either server of a pair stands for the pair. Empty: all that no other backup node lists."`
	Every           Duration `toml:"every" doc:"Interval between runs. A backup is late after twice this time."`
	Start           string   `toml:"start" doc:"Local time of day from which the intervals count."`
	KeepDays        int      `toml:"keep_days" doc:"Keep the last run of this many days. Days without a run do not count."`
	KeepMonths      int      `toml:"keep_months" doc:"Also keep the last run of this many months."`
	Rate            Rate     `toml:"rate" doc:"Limit for reading from one backend: bytes per second, or a quoted rate such as 40MB/s. 0: no limit."`
	VerifyPercent   int      `toml:"verify_percent" doc:"Percentage of the accounts that are read back after each run, in rotation."`
}

func defaultMailBackup() MailBackup {
	return MailBackup{KeyFile: DefaultBackupKey, Every: seconds(24 * 3600), Start: "01:00", KeepDays: 30, Rate: 50_000_000, VerifyPercent: 2}
}

// StartOffset returns Start as the time since midnight.
func (m MailBackup) StartOffset() (time.Duration, error) {
	t, err := time.Parse("15:04", m.Start)
	return time.Duration(t.Hour())*time.Hour + time.Duration(t.Minute())*time.Minute, err
}

// validateMailBackup does not look for the repository or the key: an unmounted disk must not keep a voter from starting.
func (c *Config) validateMailBackup(k *checker) {
	m := &c.Backup.Mail
	if m.Repository == "" {
		return
	}

	address, isBucket := strings.CutPrefix(m.Repository, "s3://")
	host, bucket, _ := strings.Cut(address, "/")
	switch {
	case !c.Votes():
		k.add("backup.mail.repository", "set it on a coordinator", "only a coordinator can back up mail")
	case c.Move.Authname == "":
		k.add("backup.mail.repository", "set move.authname and move.password_file", "backups need an administrator's login at the backends")
	case isBucket && strings.Contains(address, "@"):
		k.add("backup.mail.repository", "put them in credentials_file", "credentials do not belong in this file")
	case isBucket && (host == "" || bucket == ""), !isBucket && !filepath.IsAbs(m.Repository):
		k.add("backup.mail.repository", "", "want an absolute path, or s3://HOST/BUCKET/PREFIX")
	}
	if !filepath.IsAbs(m.KeyFile) {
		k.add("backup.mail.key_file", "", "%q is not an absolute path", m.KeyFile)
	}
	k.readable("backup.mail.credentials_file", m.CredentialsFile)

	if m.Every.Duration < time.Second || m.Every.Duration < time.Minute && !c.Node.Development {
		k.add("backup.mail.every", "", "%v is too short: want 1m or more", m.Every)
	}
	if _, err := m.StartOffset(); err != nil {
		k.add("backup.mail.start", `write it like "01:00"`, "%q is not a time of day", m.Start)
	}
	k.atLeast("backup.mail.keep_days", m.KeepDays, 1)
	k.atLeast("backup.mail.keep_months", m.KeepMonths, 0)
	k.rate("backup.mail.rate", m.Rate)
	if m.VerifyPercent < 0 || m.VerifyPercent > 100 {
		k.add("backup.mail.verify_percent", "", "%d is out of range: want 0 to 100", m.VerifyPercent)
	}
}
