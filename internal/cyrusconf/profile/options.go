package profile

import "strings"

// compared lists the options that change what users get from a server. It is an allowlist, because an unknown option can hold
// a secret. Names, paths, storage formats, logging, TLS, logins and replication may differ.
//
// Defaults and units are from Cyrus's lib/imapoptions, 3.4 to 3.12. A default that depends on the version is left out.
var compared = index([]group{
	{asSwitch, `readonly=no replicaonly=no altnamespace=yes unixhierarchysep=yes username_tolower=yes
		disable_shared_namespace=no disable_user_namespace=no allowallsubscribe=no allowusermoves=no allowdeleted=no
		allowsetacl=yes anyoneuseracl=yes acl_admin_implies_write=no unix_group_enable=yes loginuseacl=no
		annotation_allow_undefined=no autoexpunge=no conversations=no delete_unsubscribe=no imapmagicplus=no
		specialusealways=yes search_fuzzy_always=no quota_use_conversations=no
		autocreate_post=no autocreate_subscribe_sharedfolders_all=no duplicatesuppression=yes munge8bit=yes reject8bit=no
		lmtp_downcase_rcpt=yes lmtp_fuzzy_mailbox_match=no lmtp_over_quota_perm_failure=no lmtp_strict_quota=no
		lmtp_strict_rfc2821=yes anysievefolder=no rfc3028_strict=yes sieve_use_lmtp_reject=yes sieve_utf8fileinto=no
		sieveusehomedir=no srs_alwaysrewrite=no popsubfolders=no popuseacl=no popuseimapflags=no
		caldav_allowattach=yes caldav_create_default=yes caldav_create_sched=yes`},
	{asKeyword, `smtp_backend=sendmail virtdomains=off delete_mode=delayed expunge_mode=delayed uidl_format=cyrus
		search_engine=none auth_mech=unix pts_module=afskrb ldap_member_method=attribute caldav_allowscheduling=on`},
	{asText, `postmaster=postmaster postuser lmtp_catchall_mailbox srs_domain mailnotifier sievenotifier event_notifier
		defaultacl=anyone,lrs implicit_owner_rights=lkxan autocreate_inbox_folders autocreate_sieve_folders
		autocreate_subscribe_folders autocreate_subscribe_sharedfolders autocreate_quota_messages=-1 quotawarnpercent=90
		maxlogins_per_host=0 maxlogins_per_user=0 maxheaderlines=1000 mailbox_maxmessages_email=0 sieve_maxscripts=5
		calendarprefix=#calendars addressbookprefix=#addressbooks
		xlist-archive xlist-drafts xlist-junk xlist-sent xlist-trash
		ldap_base ldap_filter=(uid=%u) ldap_group_base ldap_group_filter=(cn=%u) ldap_member_attribute ldap_member_base
		ldap_member_filter=(member=%D)`},
	{asSet, `sieve_extensions httpmodules suppress_capabilities specialuse_extra loginrealms autocreate_users=anyone
		calendar_user_address_set event_groups=message,mailbox`},
	{asSize(1), `maxmessagesize=0 maxquoted=128K maxword=128K maxliteral=128K`},
	{asSize(1 << 10), `autocreate_quota=-1 sieve_maxscriptsize=32K`},
	{asDuration(1), `sieve_vacation_min_response=3d sieve_vacation_max_response=90d`},
	{asDuration(minute), `timeout=32m imapidletimeout poptimeout=10m popminpoll=0`},
	{asDuration(day), `popexpiretime=-1`},
	{asSMTPHost, `smtp_host=localhost:587`},
	{asPresence, `smtp_auth_authname smtp_auth_password srs_secrets ldap_password annotation_definitions annotation_callout
		autocreate_sieve_script notify_external`},
})

// formerNames are deprecated, and still work (libconfig.c, config_option_deprecate).
var formerNames = map[string]string{
	"autocreate_inbox_folders":               "autocreateinboxfolders",
	"autocreate_post":                        "createonpost",
	"autocreate_quota":                       "autocreatequota",
	"autocreate_quota_messages":              "autocreatequotamsg",
	"autocreate_sieve_folders":               "autosievefolders",
	"autocreate_subscribe_folders":           "autosubscribeinboxfolders",
	"autocreate_subscribe_sharedfolders":     "autosubscribesharedfolders",
	"autocreate_subscribe_sharedfolders_all": "autosubscribe_all_sharedfolders",
	"quotawarnpercent":                       "quotawarn",
}

type group struct {
	normalize func(string) string
	options   string // NAME or NAME=DEFAULT; a comma stands for a space
}

type option struct {
	normalize    func(string) string
	cyrusDefault string
}

func index(groups []group) map[string]option {
	options := map[string]option{}
	for _, g := range groups {
		for word := range strings.FieldsSeq(g.options) {
			name, value, _ := strings.Cut(word, "=")
			options[name] = option{g.normalize, strings.ReplaceAll(value, ",", " ")}
		}
	}
	return options
}
