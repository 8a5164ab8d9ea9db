package sql

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"murder/internal/auth"
	"murder/internal/auth/pwhash"
	"murder/internal/auth/template"
)

// columns are those that have a meaning here.
var columns = []string{"user", "username", "domain", "password", "groups", "home", "label", "nologin", "fail", "allow_nets", "allow_real_nets"}

// owner returns the name of the account in a row: the typed name, changed by each column in the query's order.
//
// Dovecot: get_updated_username in src/auth/auth-request.c. Unlike there, username does not keep a domain that the
// query never looked at: any user could type another domain and get the mailbox of a namesake.
func (s *Source) owner(order []string, r row, name string) string {
	checked := s.query.SeesDomain()
	for _, column := range order {
		value := r[column]
		local, domain, qualified := strings.Cut(name, "@")
		switch {
		case value == "":
		case column == "domain":
			name, checked = local+"@"+value, true
		case column == "username" && qualified && checked && !strings.Contains(value, "@"):
			name = value + "@" + domain
		case column == "username", column == "user":
			name, checked = value, true
		}
	}
	return name
}

// activeAccount returns the account of the first row that allows a login, or why none does.
func (s *Source) activeAccount(typed, server string, found answer) (auth.Account, error) {
	name := s.owner(found.columns, found.rows[0], typed)
	for _, r := range found.rows {
		if state, _ := r.state(); state != auth.Active {
			continue
		}
		a := auth.Account{Name: name, Source: s.cfg.Name, Server: server, Home: r["home"], Label: r["label"]}
		for group := range strings.SplitSeq(r["groups"], ",") {
			if group = strings.TrimSpace(group); group != "" {
				a.Groups = append(a.Groups, group)
			}
		}
		if nets := r["allow_nets"]; nets != "" {
			a.AllowNets = []string{nets}
		}
		return a, nil
	}
	state, detail := found.rows[0].state()
	return auth.Account{}, auth.From(server, &auth.StateError{State: state, Detail: detail, Name: name})
}

// state says whether a row allows a login, and if not, why.
func (r row) state() (auth.State, string) {
	for _, flag := range []string{"nologin", "fail"} {
		// Dovecot: its presence counts. Databases write "no" as a value, and MariaDB's BIT as a byte.
		if !slices.Contains([]string{"", "0", "\x00", "f", "false", "n", "no"}, strings.ToLower(r[flag])) {
			return auth.Disabled, flag + " is set"
		}
	}
	switch {
	case r["allow_real_nets"] != "":
		return auth.Disabled, "allow_real_nets cannot be checked"
	case pwhash.IsLocked(r["password"]):
		return auth.Locked, "the password is marked as locked"
	}
	return auth.Active, ""
}

// ignored returns the columns that have no meaning here. Dovecot's userdb_ columns describe a mail store.
func ignored(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.Contains(columns, name) || strings.HasPrefix(name, "userdb_")
	})
}

// Notes returns what an operator should know about a query, as far as its text shows the columns.
func Notes(text string) []string {
	q, err := template.ParseQuery(text, func(int) string { return "?" })
	if err != nil {
		return nil
	}
	return notes(q, q.Columns())
}

// Warnings returns the notes that only the columns reported by the database give rise to, as with SELECT *.
func (s *Source) Warnings(ctx context.Context) []string {
	found, _, _ := s.find(ctx, nobody, auth.Conn{Protocol: "imap"}) // Check reports the error
	said := Notes(s.cfg.Query)
	return slices.DeleteFunc(notes(s.query, found.columns), func(note string) bool { return slices.Contains(said, note) })
}

func notes(q template.Query, names []string) (list []string) {
	if len(names) == 0 {
		return nil
	}
	has := func(column string) bool { return slices.Contains(names, column) }
	switch {
	case has("user") && (has("username") || has("domain")):
		list = append(list, "username and domain change the name in user if they come after it, as in Dovecot: remove them if user is the whole name")
	case has("username") && !has("domain") && q.SeesDomain():
		list = append(list, "a user who types a domain keeps it where the column username has none, as in Dovecot, and gets the mailbox of USERNAME@DOMAIN: "+
			"write username AS user if mailboxes have no domain")
	case has("domain") && !has("username"):
		list = append(list, "the column domain replaces the domain that a user types, as in Dovecot: remove it if mailboxes go by the typed name")
	}
	if has("allow_nets") {
		list = append(list, "users whose row has allow_nets log in only from those networks: remove the column to lift that")
	}
	for _, column := range []string{"allow_real_nets", "fail"} {
		if has(column) {
			list = append(list, fmt.Sprintf("users whose row has %s cannot log in: remove the column to lift that", column))
		}
	}
	if odd := ignored(names); len(odd) > 0 {
		list = append(list, "these columns are ignored: "+strings.Join(odd, ", "))
	}
	return list
}
