package daemon

import (
	"murder/cluster/operator/settings"
	"murder/internal/config"
)

func (d *daemon) publishedSettings() string { return settings.Publish(d.cfg.Shared()) }

// sharedSettings returns the keys that nodes compare, and the contents of the files that should be alike. Passwords are advisory,
// because one password has many hashes.
func (d *daemon) sharedSettings() []config.Shared {
	list := d.current().Shared()
	if ids := d.identities.file.Load(); ids != nil && d.cfg.VotesAndServesMUPDATE() {
		list = append(list, config.Shared{Key: "mupdate.identities", Value: ids.passwords, Private: true, Advisory: true})
	}
	if !d.cfg.Serves() {
		return list
	}

	if f := d.users.file; f != nil {
		list = append(list,
			config.Shared{Key: "users.file", Value: f.AccountsFingerprint(), Private: true},
			config.Shared{Key: "users.file", Value: f.Fingerprint(), Private: true, Advisory: true})
	} else {
		list = append(list, config.Shared{Key: "users.file", Private: true, Advisory: true})
	}
	if f := d.users.apps.Load(); f != nil {
		list = append(list, config.Shared{Key: "users.app_passwords", Value: f.Fingerprint(), Private: true})
	}
	if f := d.users.groups; f != nil { // it may be /etc/group, with each host's system groups
		list = append(list, config.Shared{Key: "users.groups_file", Value: f.Fingerprint(), Private: true, Advisory: true})
	}
	return list
}
