package config

// Move is the identity with which coordinators administer backends.
type Move struct {
	Authname     string `toml:"authname" doc:"A user in admins in every backend's imapd.conf. Empty: the map is not reconciled with the backends."`
	PasswordFile string `toml:"password_file" doc:"File that holds its password. Read again for each connection."`
	Password     string `toml:"password" doc:"Its password, for test setups only (node.development)."`
}

func (c *Config) validateMove(k *checker) {
	m := &c.Move
	k.secret("move", m.PasswordFile, m.Password, c.Node.Development)
	if m.Authname != "" && m.PasswordFile == "" && m.Password == "" {
		k.add("move.password_file", "name a file that holds the password of "+m.Authname, "is not set")
	}
}
