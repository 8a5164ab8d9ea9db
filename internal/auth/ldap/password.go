package ldap

import (
	"slices"

	"github.com/go-ldap/ldap/v3"

	"murder/internal/auth"
)

const (
	entryVersion = "entryCSN" // OpenLDAP; finer than a second
	entryTime    = "modifyTimestamp"
)

var (
	// passwordTimes record a password's last change: in slapo-ppolicy(5), Active Directory, FreeIPA and 389.
	passwordTimes = []string{"pwdChangedTime", "pwdLastSet", "krbLastPwdChange", "pwdUpdateTime"}
	// loginTimes show that every bind changes the entry.
	loginTimes = []string{"pwdLastSuccess", "authTimestamp", "lastLoginTime"}
)

// passwordID returns the Account.PasswordID of an entry. If the directory does not record password changes, any change counts.
func passwordID(entry *ldap.Entry) uint64 {
	value := entry.GetEqualFoldAttributeValue
	has := func(attribute string) bool { return value(attribute) != "" }

	if i := slices.IndexFunc(passwordTimes, has); i >= 0 {
		return auth.PasswordID(value(passwordTimes[i]))
	}
	if slices.ContainsFunc(loginTimes, has) {
		return auth.PasswordID("") // until the first change is recorded
	}
	return auth.PasswordID(value(entryVersion) + value(entryTime))
}
