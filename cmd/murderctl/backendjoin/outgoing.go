package backendjoin

import "murder/internal/cyrusconf"

// inheritedSMTPHost returns the MTA of the pair's other server, if this one is new and has no settings of its own.
// Without a token the address would come from the local agent, and with an SMTP login a password would be sent there.
func (j *Join) inheritedSMTPHost() string {
	isNew := j.cluster != nil && j.conf.Option("mupdate_password") == ""
	hasOwn := j.conf.OptionOf("lmtpd", "smtp_backend") == "host" || j.conf.OptionOf("lmtpd", "smtp_auth_password") != ""
	partner := cyrusconf.Outgoing{SMTPHost: j.Site.PartnerSMTPHost}
	if !isNew || hasOwn || partner.Validate() != nil {
		return ""
	}
	return partner.SMTPHost
}
