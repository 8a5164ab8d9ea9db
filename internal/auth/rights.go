package auth

// Rights are the settings that give accounts privileges. They can change while a node runs.
type Rights struct {
	// Admins and Proxies name accounts that get the flag whatever the source says.
	Admins, Proxies []string
	// DomainAdmins lets an administrator whose name has a domain act only for users of that domain.
	DomainAdmins bool
	// BackendIdentities are the names by which the cluster logs in at backends, where they are administrators.
	BackendIdentities []string
}

// SetRights replaces the rights for all later logins.
func (m *Mechanisms) SetRights(r Rights) {
	m.rights.Store(&r)
	m.RightsChanged()
}

// RightsChanged records that open sessions may have lost rights.
func (m *Mechanisms) RightsChanged() { m.rightsVersion.Add(1) }

// RightsVersion counts the calls of SetRights and RightsChanged.
func (m *Mechanisms) RightsVersion() uint64 { return m.rightsVersion.Load() }
