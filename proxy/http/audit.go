package http

import (
	"bytes"
	"encoding/json/jsontext"
	"net/http"
	"slices"
	"strings"

	"murder/internal/auth"
	"murder/internal/mbox"
)

// namedOwners returns the users whose data a path asks for, and what kind of data that is.
//
// Cyrus: the collection OWNER.NAME is a shared one, in any user's home (http_dav.c, calcarddav_parse_path).
func namedOwners(path string) (kind string, owners []string) {
	parts := append(strings.FieldsFunc(path, func(r rune) bool { return r == '/' }), make([]string, 5)...)
	switch {
	case parts[0] == "jmap" && parts[1] == "download": // RFC 8620 section 6.2
		return "jmap", parts[2:3]
	case parts[0] == "jmap":
		return "jmap", nil
	case parts[1] == "principals":
		return "", nil
	}
	for _, collection := range []string{parts[2], parts[4]} {
		if owner, _, shared := strings.CutLast(collection, "."); shared {
			owners = append(owners, owner)
		}
	}
	return "dav " + parts[1], append(owners, parts[3])
}

// jmapAccounts returns the accounts that the beginning of a request names (RFC 8620 sections 3.6.2 and 5.4).
func jmapAccounts(body []byte) (accounts []string) {
	in := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for previous := ""; ; {
		token, err := in.ReadToken()
		if err != nil {
			slices.Sort(accounts)
			return slices.Compact(accounts)
		}
		text := token.String()
		if previous == "accountId" || previous == "fromAccountId" {
			accounts = append(accounts, text)
		}
		previous = text
	}
}

// auditAccess reports the other users whose data a successful request has named. JMAP reports a refusal only in the
// response's body, so an owner counts if the user may read any of their folders.
func (s *Server) auditAccess(r *http.Request, to *route) {
	kind, owners := namedOwners(r.URL.Path)
	for _, name := range slices.Concat(owners, to.accounts) {
		if name == to.user || name == "" {
			continue
		}
		owner, err := s.cfg.Namespace.Canonical(name)
		inbox, readable := s.cfg.Namespace.Inbox(owner), false
		if err != nil || inbox == to.inbox {
			continue
		}
		mbox.Subtree(s.cfg.Directory.View(), inbox, func(e mbox.Entry) bool {
			// Cyrus lets anyone read each user's attachments of events (caldav_util.c, caldav_create_defaultcalendars).
			attachments := !s.cfg.Namespace.IsMail(e.Name) && strings.HasSuffix(string(e.Name), ".Attachments")
			readable = !attachments && e.ACL.MayRead(mbox.UserID(to.user))
			return !readable
		})

		if client, v := to.session.client, to.session.verified; readable {
			client.Protocol = kind
			s.cfg.Auth.Opened(client, auth.Account{Name: to.user, Admin: v.admin, By: v.by, ByAdmin: v.byAdmin}, inbox)
		}
	}
}
