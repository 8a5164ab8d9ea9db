//go:build cyrus

package differential

import (
	"crypto/sha1"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"murder/test/cyrus"
	"murder/test/kit/imapline"
)

// fact names one value that a server stores.
type fact struct {
	subject string // a mailbox or a user
	uid     string // of a message
	field   string
}

// contents is all that a server stores. It is read from Cyrus and its files with none of the product's code.
type contents map[fact]string

// pendingChanges returns the entries of the sync log, without the cluster's own markers.
func pendingChanges(n *cyrus.Node) (entries []string) {
	for _, name := range []string{"log", "log-run"} {
		data, _ := os.ReadFile(filepath.Join(n.Dir(), "conf/sync", name)) // absent if it is empty
		entries = append(slices.Collect(strings.Lines(string(data))), entries...)
	}
	return slices.DeleteFunc(entries, func(entry string) bool { return entry == "\n" || strings.Contains(entry, "murder-") })
}

func readContents(n *cyrus.Node, users []string) (contents, error) {
	dump, err := n.Exec("ctl_mboxlist", "-d")
	if err != nil {
		return nil, err
	}
	var list map[string]struct{ Mbtype string }
	if err := json.Unmarshal([]byte(dump), &list); err != nil {
		return nil, err
	}

	queries := [][2]string{{"ANNOTATION", ""}}
	for _, user := range users {
		queries = append(queries, [2]string{"META", user})
	}
	for name, entry := range list {
		// Each server purges its deleted folders by its own schedule. The others are tombstones and intermediate names.
		deleted := strings.HasPrefix(name[strings.Index(name, "!")+1:], "DELETED.")
		if !deleted && !strings.ContainsAny(entry.Mbtype, "di") {
			queries = append(queries, [2]string{"FULLMAILBOX", name}, [2]string{"QUOTA", name})
		}
	}

	conn, err := n.IMAP(admin)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	c := contents{}
	for _, q := range queries {
		reply, err := conn.OK("SYNCGET %s %s", q[0], imapline.Quote(q[1]))
		if err != nil {
			return nil, fmt.Errorf("%.100s: %w", q, err)
		}
		for _, line := range reply.Lines {
			items, _ := parseItems(line)
			c.add(n, q[1], items[1].text, items[2])
		}
	}
	return c, nil
}

func (c contents) add(n *cyrus.Node, subject, kind string, it item) {
	fields := it.fields()
	switch kind {
	case "MAILBOX":
		c.addFields(subject, "", fields)
		id := fields["UNIQUEID"].text
		dir := filepath.Join("uuid", id[:1], id[1:2], id)
		c.addActiveScript(subject, filepath.Join(n.Dir(), "sieve", dir))
		for _, record := range fields["RECORD"].list {
			c.addMessage(subject, filepath.Join(n.Dir(), "spool", dir), record.fields())
		}
	case "QUOTA":
		delete(fields, "MODSEQ")
		c[fact{subject, "", "quota"}] = fmt.Sprint(fields)
	case "ANNOTATION":
		c.addAnnotation("server", "", fields)
	case "LSUB":
		for _, name := range it.list {
			c[fact{subject, "", "subscription " + name.text}] = "yes"
		}
	case "SEEN":
		c[fact{subject, "", "seen " + fields["UNIQUEID"].text}] = fields["SEENUIDS"].text
	}
}

// addActiveScript follows the link that lmtpd uses. Only an inbox can have one.
func (c contents) addActiveScript(mailbox, dir string) {
	if target, err := os.Readlink(filepath.Join(dir, "defaultbc")); err == nil {
		c[fact{mailbox, "", "active script"}] = target
	}
}

func (c contents) addMessage(mailbox, dir string, fields map[string]item) {
	var flags []string
	for _, flag := range fields["FLAGS"].list {
		flags = append(flags, strings.ToLower(flag.text))
	}
	if slices.Contains(flags, `\expunged`) {
		return
	}

	uid := fields["UID"].text
	c.addFields(mailbox, uid, fields)
	slices.Sort(flags)
	c[fact{mailbox, uid, "FLAGS"}] = strings.Join(flags, " ")
	data, err := os.ReadFile(filepath.Join(dir, uid+"."))
	c[fact{mailbox, uid, "file"}] = fmt.Sprintf("%x %v", sha1.Sum(data), err) // an error has the server's own path, so it differs
}

func (c contents) addFields(mailbox, uid string, fields map[string]item) {
	for name, value := range fields {
		c[fact{mailbox, uid, name}] = value.text
	}
	for _, annotation := range fields["ANNOTATIONS"].list {
		c.addAnnotation(mailbox, uid, annotation.fields())
	}
}

func (c contents) addAnnotation(subject, uid string, fields map[string]item) {
	c[fact{subject, uid, fields["ENTRY"].text + " of " + fields["USERID"].text}] = fields["VALUE"].text
}

// item is a string or a list in a response (dlist.c, dlist_print).
type item struct {
	text string
	list []item
}

func (it item) String() string { return it.text }

func (it item) fields() map[string]item {
	fields := map[string]item{}
	for i := 1; i < len(it.list); i += 2 {
		fields[it.list[i-1].text] = it.list[i]
	}
	return fields
}

var token = regexp.MustCompile(`^(?:%?\(|"[^"]*"|\{\d+\+?\}\r\n|[^ ()]+|.)`)

// parseItems reads to the end of a list or of the text.
func parseItems(text string) (items []item, rest string) {
	for text != "" {
		word := token.FindString(text)
		text = text[len(word):]
		it := item{text: strings.Trim(word, `"`)}
		switch word[0] {
		case ' ':
			continue
		case ')':
			return items, text
		case '(', '%':
			it.text = ""
			it.list, text = parseItems(text)
		case '{':
			size, _ := strconv.Atoi(strings.Trim(word, "{+}\r\n"))
			it.text, text = text[:size], text[size:]
		}
		items = append(items, it)
	}
	return items, ""
}
