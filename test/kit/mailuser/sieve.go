package mailuser

// Sieve logs in to a ManageSieve server, runs commands, and returns their data.
func (u User) Sieve(addr string, commands ...string) (string, error) {
	return u.sieve(addr, commands...)
}
