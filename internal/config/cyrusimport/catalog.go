package cyrusimport

import (
	"slices"
	"strings"
	"sync"

	"murder/internal/config"
)

// This file classifies the options in lib/imapoptions of Cyrus 3.6.1 and 3.12.3 that have no rule.

// combined are the options that are translated together with others.
const combined = `admins proxyservers allowplaintext tls_required sasl_minimum_layer sasl_mech_list sasl_pwcheck_method sasl_saslauthd_path
	auth_mech unix_group_enable virtdomains httpmodules proxy_password force_sasl_client_mech client_bind client_bind_name
	proxyd_disable_mailbox_referrals proxyd_allow_status_referral tls_server_cert tls_cert_file tls_server_key tls_key_file tls_versions
	tls_client_certs tls_client_ca_file tls_ca_file tls_client_ca_dir tls_ca_path tls_crl_file tls_client_cert tls_client_key
	tcp_keepalive tcp_keepalive_cnt tcp_keepalive_idle tcp_keepalive_intvl`

// unsupported are the options that a Cyrus frontend obeys and ours does not. same is the value, if any, with which
// nothing changes.
var unsupported = []struct{ names, same, consequence string }{
	{"allowanonymouslogin", "no", "anonymous logins are refused"},
	{"allowapop", "no", "POP3 clients cannot log in with APOP"},
	{"allowstarttls", "yes", "STARTTLS is offered whenever there is a certificate; use only listen_tls to avoid it"},
	{"loginrealms", "", "logins are not restricted by realm or domain: any user whom the password source accepts can log in"},
	{"loginuseacl", "no", "an ACL on an INBOX does not allow logging in as its owner; see users.proxies"},
	{"plaintextloginpause", "0", "successful logins are not delayed"},
	{"plaintextloginalert", "", "users who log in without TLS get no alert"},
	{"readonly", "no", "clients can change mailboxes unless the backends have this option"},
	{"replicaonly", "no", "clients can change mailboxes unless the backends have this option"},
	{"allowsetacl", "yes", "users can change ACLs unless the backends have this option"},
	{"anyoneuseracl", "yes", "users can grant rights to anyone unless the backends have this option"},
	{"allowusermoves", "yes", "administrators can move users if the backends allow it"},
	{"implicit_owner_rights", "lkxan", "the frontend assumes Cyrus's default rights for owners; the backends apply their own option"},
	{"allowdeleted", "no", "users cannot list their deleted mailboxes"},
	{"foolstupidclients", "no", "LIST * shows all mailboxes, not only the user's own"},
	{"ignorereference", "no", "the reference argument of LIST is used"},
	{"submitservers", "", "URLAUTH for submission servers is decided by this option on the backends"},
	{"imapidletimeout", "", "clients in IDLE are disconnected after imap.idle_timeout; raise that if they relied on a longer time"},
	{"imapidresponse", "yes", "the ID command is always answered"},
	{"serverinfo", "on", "murderd uses its own greetings, which can show the host name"},
	{"literalminus", "no", "the frontend chooses which literals it offers; see imap.suppress_capabilities"},
	{"maxargssize maxliteral maxquoted maxword", "", "murderd has fixed limits for commands, and the backends apply their own"},
	{"jmapaccess_url", "", "IMAP clients are not pointed to JMAP by the frontend"},
	{"popminpoll poppollpadding", "0", "POP3 clients can poll at any rate unless the backends have this option"},
	{"popuseacl", "no", "POP3 ignores ACLs unless the backends have this option"},
	{"popexpiretime", "-1", "the frontend announces EXPIRE NEVER before login"},
	{"newsgroups", "*", "all shared mailboxes that a user may read are newsgroups, unless the backends have this option"},
	{"allownewnews", "no", "NEWNEWS is not offered"},
	{"newspeer newsmaster newspostuser newsaddheaders", "", "the backends process and forward posted articles: set it there"},
	{"autocreate_quota autocreatequota", "-1", "new users get no INBOX until you set imap.autocreate; quota and folders come from the backends' options"},
	{"autocreate_users", "anyone", "imap.autocreate, if you set it, applies to every user who can log in"},
	{"autocreate_post createonpost", "no", "mail for users without an INBOX is rejected until you set lmtp.unknown_user_backend"},
	{"defaultserver", "", "new users are placed on any backend until you set imap.place_on"},
	{"reject8bit", "no", "mail with 8-bit headers is accepted unless the backends have this option"},
	{"lmtp_strict_quota lmtp_over_quota_perm_failure", "no", "the backends decide about mail for full mailboxes: set it there"},
	{"soft_noauth", "yes", "mail from an unauthenticated MTA is deferred, not rejected"},
	{"lmtptxn_timeout", "", "the timeouts in [lmtp] apply instead"},
	{"httpallowedurls", "", "all DAV and JMAP URLs are forwarded unless the backends have this option"},
	{"httpallowcors", "", "the backends decide about cross-origin requests: set it there"},
	{"httpallowtrace", "no", "the backends decide about TRACE"},
	{"httpdocroot http_h2_altsvc", "", "only DAV and JMAP are served"},
	{"http_jwt_key_dir http_jwt_max_age", "", "these tokens are refused; see users.oidc"},
	{"dav_realm caldav_realm carddav_realm", "", "the HTTP realm changes, so clients may ask for the password again"},
	{"mupdate_config", "standard", "split the hosts of this Murder into backends and frontends first, or the mailboxes stored here become unreachable"},
	{"proxy_realm", "", "logins at the backends have no realm; write backends.default.authname as name@realm"},
	{"proxy_compress", "no", "traffic to the backends is not compressed"},
	{"tls_server_ca_dir", "", "backends signed by these CAs are refused until you put the CAs in backends.default.ca_file"},
	{"tls_ciphers tls_cipher_list tls_eccurve", "default", "Go's default ciphers and curves are offered, which may be more or fewer; tls.min_version = \"1.3\" narrows them"},
	{"srvtab sasl_keytab", "", "Kerberos logins fail until you set users.kerberos"},
	{"qosmarking", "cs0", "packets are not marked"},
	{"auditlog", "no", "only the backends write an audit log"},
	{"prometheus_enabled prometheus_need_auth", "no", "metrics are at admin.listen, without authentication"},
}

// unsupportedFamilies are the same by prefix.
var unsupportedFamilies = []struct{ prefixes, consequence string }{
	{"ldap_", "the directory is not used for names or groups until you configure users.ldap"},
	{"pts afspts_ httppts_", "names and groups do not come from ptloader; see users.ldap"},
	{"sasl_", "murderd does not use libsasl, so any restriction in it is not enforced; see [users]"},
	{"userdeny_", "users in this deny list can log in again: lock their accounts, or run cyr_deny on their backends"},
}

// irrelevant are the options about Cyrus's own files and processes, or about work that only backends do.
const irrelevant = `acl_admin_implies_write allowallsubscribe allowspecialusesubfolder anysievefolder autocreateinboxfolders autocreatequotamsg
	autoexpunge autosievefolders autosubscribe_all_sharedfolders autosubscribeinboxfolders autosubscribesharedfolders boundary_limit chatty
	client_timeout commandmintimer configdirectory conversations cyrus_group cyrus_user dav_lock_timeout debug defaultacl defaultpartition
	defaultsearchtier delete_mode delete_unsubscribe deleteright disconnect_on_vanished_mailbox duplicate_db duplicate_db_path
	duplicatesuppression expunge_mode fastmailsharing fatals_abort flushseenstate fulldirhash generate_compiled_sieve_script global_lock
	hashimapspool httpallowcompress httpcontentmd5 httpkeepalive httplogheaders httpprettytelemetry icalendar_max_size idlesocket
	imap_inprogress_interval imapidlepoll imipnotifier improved_mboxlist_sort iolog jmapsubmission_deleteonsend lmtp_exclude_specialuse
	lmtp_preparse lmtp_strict_rfc2821 lmtpsocket lock_debugtime logtimestamps mailnotifier maxheaderlines mboxkey_db mboxlist_db
	mboxlist_db_path mboxname_lockpath metapartition_files munge8bit mupdate_authname mupdate_connections_max mupdate_password mupdate_port
	mupdate_realm mupdate_retry_delay mupdate_server mupdate_username netscapeurl newsrc_db_path newsspool notesmailbox notify_external notifysocket
	popuseimapflags postmaster postspec proc_path ptloader_sock ptscache_db ptscache_db_path reverseacls reverseuniqueids rfc2046_strict
	rfc2047_utf8 rfc3028_strict sasl_auto_transition sasl_log_level sasl_maximum_layer seenstate_db sendmail sendmail_auth_id
	serverlist_select_usage_reinit sieve_duplicate_max_expiration sieve_extensions sieve_maxscripts sieve_maxscriptsize
	sieve_sasl_send_unsolicited_capability sieve_use_lmtp_reject sieve_utf8fileinto sieve_vacation_max_response sieve_vacation_min_response
	sievedir sievenotifier sieveusehomedir singleinstancestore sortcache_db subscription_db syslog_facility syslog_prefix
	telemetry_bysessionid temp_path tls_prefer_server_ciphers tls_server_dhparam tls_session_timeout tls_sessions_db tls_sessions_db_path
	tlscache_db tlscache_db_path uidl_format umask vcard_max_size websocket_timeout xbackup_enabled`

// irrelevantFamilies are the same by prefix.
const irrelevantFamilies = `annotation_ aps_ archive_ autocreate_ backup_ caldav_ calendar_ carddav_ caringo_ conversations_ debug_ event_
	ischedule_ jmap_ mailbox_ master_ mupdate_workers_ object_storage_ openio_ partition_select_ prometheus_ quota_ quotawarn restore_ rss_
	search_ skiplist_ smtp_ specialuse_ sql_ srs_ statuscache sync_ virusscan_ webdav_ xlist- zoneinfo_`

var listedNames = sync.OnceValue(func() map[string]bool {
	names := strings.Fields(combined + " " + irrelevant)
	for _, r := range rules(config.Default(config.Frontend)) {
		names = append(names, r.option)
	}
	for _, u := range unsupported {
		names = append(names, strings.Fields(u.names)...)
	}
	set := map[string]bool{}
	for _, name := range names {
		set[name] = true
	}
	return set
})

// listed reports whether an option is known by its exact name.
func listed(name string) bool { return listedNames()[name] }

// known reports whether a name without a service prefix is an option of Cyrus.
func known(name string) bool {
	return listed(name) || inFamily(name, irrelevantFamilies) || strings.Contains(name, "partition-") || backendOption(name) != nil || consequence(name, "") != ""
}

func inFamily(name, prefixes string) bool {
	return slices.ContainsFunc(strings.Fields(prefixes), func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// consequence says what changes because an option is not supported; "" if nothing does.
func consequence(name, value string) string {
	for _, u := range unsupported {
		if slices.Contains(strings.Fields(u.names), name) && (u.same == "" || !sameValue(u.same, strings.ToLower(value))) {
			return u.consequence
		}
	}
	for _, f := range unsupportedFamilies {
		if !listed(name) && inFamily(name, f.prefixes) {
			return f.consequence
		}
	}
	return ""
}
