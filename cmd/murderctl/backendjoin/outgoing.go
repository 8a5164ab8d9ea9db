package backendjoin

import (
	"net"
	"strings"

	"murder/internal/cyrusconf"
)

// inheritedSMTPHost returns the MTA of the pair's other server, if this one is new and has no settings of its own.
// Without a token the address would come from the local agent, and with an SMTP login a password would be sent there.
func (j *Join) inheritedSMTPHost() string {
	isNew := j.cluster != nil && j.conf.Option("mupdate_password") == ""
	hasOwn := j.conf.OptionOf("lmtpd", "smtp_backend") == "host" || j.conf.OptionOf("lmtpd", "smtp_auth_password") != ""
	if !isNew || hasOwn || !canInherit(j.Site.PartnerSMTPHost) {
		return ""
	}
	return j.Site.PartnerSMTPHost
}

// canInherit reports whether another server's smtp_host works here too. One that needs a login arrives as an invalid address.
func canInherit(address string) bool {
	host, _, _ := strings.Cut(address, ":") // a profile has lower case and a port
	label, _, _ := strings.Cut(host, ".")
	ip := net.ParseIP(host)
	local := label == "localhost" || ip.IsLoopback() || ip.IsUnspecified()
	return !local && cyrusconf.Outgoing{SMTPHost: address}.Validate() == nil
}
