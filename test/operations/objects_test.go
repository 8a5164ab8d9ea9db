//go:build cyrus || sim

package operations

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"murder/test/kit/imapline"
	"murder/test/kit/mailuser"
)

// This file has each kind of change for the model in acknowledged_test.go.

// object is something that a user or administrator changes, with the plan for that.
type object struct {
	progress
	site *site
	kind string
	name string // unique in the site
	user string // whose server stores it
	peer string // another user
	home string // the servername of the user's backend, where new users are created

	plan []planned
	read func(*client) (state string, err error)
	uid  string // of a message
}

type planned struct {
	change
	do func(*client) error
}

const absent = "absent"

// objectKinds plan the changes of a new object.
var objectKinds = map[string]func(*object){
	"flags": (*object).planFlags, "seen": (*object).planSeen, "seen-by-other": (*object).planSeenByOther,
	"expunge": (*object).planExpunge, "close": (*object).planClose, "pop3": (*object).planPOP3, "annotation": (*object).planAnnotation,
	"folder": (*object).planFolder, "acl": (*object).planACL, "quota": (*object).planQuota, "subscription": (*object).planSubscription,
	"metadata": (*object).planMetadata, "script": (*object).planScript, "calendar": (*object).planCalendar,
	"user": (*object).planUser, "murderctl": (*object).planMurderctl,
}

// objectName matches the mailboxes of objects.
var objectName = regexp.MustCompile(`\.(x\d+r?|Objects|Closed)$`)

func (o *object) then(kind, state string, do func(*client) error) {
	o.plan = append(o.plan, planned{change{kind, state}, do})
}

// thenIMAP plans commands, in which "<uid>" is the object's.
func (o *object) thenIMAP(kind, state, user string, commands ...string) {
	o.then(kind, state, func(c *client) error {
		_, err := c.imap(user, o.withUID(commands)...)
		return err
	})
}

func (o *object) withUID(commands []string) (filled []string) {
	for _, command := range commands {
		filled = append(filled, strings.ReplaceAll(command, "<uid>", o.uid))
	}
	return filled
}

// readIMAP takes the state from the untagged responses to the last command: the pattern's group, or else absent.
func (o *object) readIMAP(pattern, user string, commands ...string) {
	o.read = func(c *client) (string, error) {
		reply, err := c.imap(user, o.withUID(commands)...)
		if isRefusal(err, "does not exist") {
			return absent, nil
		}
		if match := regexp.MustCompile(pattern).FindStringSubmatch(strings.Join(reply.Lines, "\n")); match != nil {
			return match[1], err
		}
		return absent, err
	}
}

func (o *object) folder(name string) string { return o.site.account(o.user).Folder(name) }

// adminName is the administrator's for one of the user's folders.
func (o *object) adminName(name string) string {
	return imapline.Quote(o.site.externalName(o.site.internalName(o.user) + "." + name))
}

var appendUID = regexp.MustCompile(`\[APPENDUID \d+ (\d+)\]`)

// planMessage appends a message to a folder that others share, and returns the commands that open it.
func (o *object) planMessage(folder, state string) (selectIt, examine string) {
	name, text := o.folder(folder), mailuser.Message(o.name, 200)
	command := fmt.Sprintf("APPEND %s {%d+}\r\n%s", name, len(text), text)
	o.then("APPEND", state, func(c *client) error {
		reply, err := c.imap(o.user, command)
		if isRefusal(err, "TRYCREATE") {
			reply, err = c.imap(o.user, "CREATE "+name, command)
		}
		if code := appendUID.FindStringSubmatch(reply.Text); code != nil {
			o.uid = code[1]
		}
		return err
	})
	return "SELECT " + name, "EXAMINE " + name
}

// readFlags has the states "()", "(\Flagged a)" and so on.
func (o *object) readFlags(user, examine string) {
	o.readIMAP(`FLAGS (\(.*?\))`, user, examine, "UID FETCH <uid> FLAGS")
	unsorted := o.read
	o.read = func(c *client) (string, error) {
		state, err := unsorted(c)
		if state == absent {
			return state, err
		}
		flags := slices.DeleteFunc(strings.Fields(strings.Trim(state, "()")), func(flag string) bool { return flag == `\Recent` })
		slices.Sort(flags)
		return "(" + strings.Join(flags, " ") + ")", err
	}
}

func (o *object) planFlags() {
	selectIt, examine := o.planMessage("Objects", "()")
	o.thenIMAP("STORE", `(\Flagged)`, o.user, selectIt, `UID STORE <uid> +FLAGS (\Flagged)`)
	o.thenIMAP("STORE", `(\Flagged work)`, o.user, selectIt, `UID STORE <uid> +FLAGS.SILENT (work)`)
	o.thenIMAP("STORE", `(work)`, o.user, selectIt, `UID STORE <uid> -FLAGS (\Flagged)`)
	o.readFlags(o.user, examine)
}

func (o *object) planSeen() {
	selectIt, examine := o.planMessage("Objects", "()")
	o.thenIMAP("FETCH", `(\Seen)`, o.user, selectIt, "UID FETCH <uid> BODY[]")
	o.readFlags(o.user, examine)
}

// planSeenByOther changes the seen state that Cyrus keeps apart from the mailbox.
func (o *object) planSeenByOther() {
	name := "user." + o.user + ".Objects"
	if o.site.config.is("separator", "slash") {
		name = `"Other Users/` + o.user + `/Objects"`
	}

	o.planMessage("Objects", "()")
	appendIt := o.plan[0].do
	o.plan[0].do = func(c *client) error {
		if err := appendIt(c); err != nil {
			return err
		}
		_, err := c.imap(o.user, "SETACL "+o.folder("Objects")+" "+o.site.address(o.peer)+" lrs")
		return err
	}
	o.thenIMAP("FETCH-by-other", `(\Seen)`, o.peer, "SELECT "+name, "UID FETCH <uid> BODY[TEXT]")
	o.thenIMAP("STORE-by-other", "()", o.peer, "SELECT "+name, `UID STORE <uid> -FLAGS (\Seen)`)
	o.readFlags(o.peer, "EXAMINE "+name)
}

const markDeleted = `UID STORE <uid> +FLAGS (\Deleted)`

func (o *object) readPresence(examine string) {
	o.readIMAP(`FETCH \(.*(UID) `, o.user, examine, "UID FETCH <uid> UID")
}

func (o *object) planExpunge() {
	selectIt, examine := o.planMessage("Objects", "UID")
	o.thenIMAP("EXPUNGE", absent, o.user, selectIt, markDeleted, "UID EXPUNGE <uid>")
	o.readPresence(examine)
}

func (o *object) planClose() {
	selectIt, examine := o.planMessage("Closed", "UID")
	o.thenIMAP("CLOSE", absent, o.user, selectIt, markDeleted, "CLOSE")
	o.readPresence(examine)
}

func (o *object) planPOP3() {
	_, examine := o.planMessage("INBOX", "UID")
	o.then("POP3", absent, func(c *client) error { return c.popDelete(o.user, o.uid) })
	o.readPresence(examine)
}

func (o *object) planAnnotation() {
	selectIt, examine := o.planMessage("Objects", absent)
	for _, value := range []string{"one", "two"} {
		o.thenIMAP("STORE-ANNOTATION", value, o.user, selectIt, `UID STORE <uid> ANNOTATION (/comment (value.shared "`+value+`"))`)
	}
	o.readIMAP(`(one|two)`, o.user, examine, "UID FETCH <uid> (ANNOTATION (/comment value.shared))")
}

// readNames has the states "first", "second", both, or absent. Unlike LIST, these commands reach the backend.
func (o *object) readNames(user, first, second string) {
	o.read = func(c *client) (string, error) {
		var found []string
		for i, command := range []string{first, second} {
			_, err := c.imap(user, command)
			staleRecord := o.unknown != nil && isRefusal(err, "temporarily unavailable on its server") // a crash can leave the old name missing
			if err == nil {
				found = append(found, []string{"first", "second"}[i])
			} else if !staleRecord && !isRefusal(err, "does not exist") {
				return "", err
			}
		}
		if len(found) == 0 {
			return absent, nil
		}
		return strings.Join(found, " and "), nil
	}
}

func (o *object) planFolder() {
	first, second := o.folder(o.name), o.folder(o.name+"r")
	o.thenIMAP("CREATE", "first", o.user, "CREATE "+first)
	o.thenIMAP("RENAME", "second", o.user, "RENAME "+first+" "+second)
	o.thenIMAP("DELETE", absent, o.user, "DELETE "+second)
	o.readNames(o.user, "EXAMINE "+first, "EXAMINE "+second)
}

// planEmptyFolder is for an object that is a property of its own folder.
func (o *object) planEmptyFolder() (name string) {
	name = o.folder(o.name)
	o.thenIMAP("CREATE", absent, o.user, "CREATE "+name)
	return name
}

func (o *object) planACL() {
	name, guest := o.planEmptyFolder(), o.site.address("guest")
	o.thenIMAP("SETACL", "lr", o.user, "SETACL "+name+" "+guest+" lr")
	o.thenIMAP("SETACL", "lrs", o.user, "SETACL "+name+" "+guest+" +s")
	o.thenIMAP("DELETEACL", absent, o.user, "DELETEACL "+name+" "+guest)
	o.readIMAP(`guest\S* (\w+)`, o.user, "GETACL "+name)
}

func (o *object) planQuota() {
	o.planEmptyFolder()
	for _, limit := range []string{"1000", "2000"} {
		o.thenIMAP("SETQUOTA", limit, "cyrus", "SETQUOTA "+o.adminName(o.name)+" (STORAGE "+limit+")")
	}
	o.readIMAP(`STORAGE \d+ (\d+)`, o.user, "GETQUOTAROOT "+o.folder(o.name))
}

func (o *object) planSubscription() {
	name := o.planEmptyFolder()
	o.thenIMAP("SUBSCRIBE", "LSUB", o.user, "SUBSCRIBE "+name)
	o.thenIMAP("UNSUBSCRIBE", absent, o.user, "UNSUBSCRIBE "+name)
	o.readIMAP(`\* (LSUB)`, o.user, `LSUB "" `+name)
}

func (o *object) planMetadata() {
	name, entry := o.planEmptyFolder(), []string{"/private/comment", "/shared/comment"}[int(o.name[len(o.name)-1])%2]
	o.thenIMAP("SETMETADATA", "one", o.user, "SETMETADATA "+name+" ("+entry+` "one")`)
	o.thenIMAP("SETMETADATA", "two", o.user, "SETMETADATA "+name+" ("+entry+` "two")`)
	o.thenIMAP("SETMETADATA", absent, o.user, "SETMETADATA "+name+" ("+entry+" NIL)")
	o.readIMAP(`(one|two)`, o.user, "GETMETADATA "+name+" "+entry)
}

var version = regexp.MustCompile(`version-\d`)

func (o *object) planScript() {
	then := func(verb, state, rest string) {
		o.then(verb, state, func(c *client) error {
			_, err := c.sieve(o.user, fmt.Sprintf("%s %q%s", verb, o.name, rest))
			return err
		})
	}
	for _, state := range []string{"version-1", "version-2"} {
		text := "keep; # " + state + "\r\n"
		then("PUTSCRIPT", state, fmt.Sprintf(" {%d+}\r\n%s", len(text), text))
	}
	then("DELETESCRIPT", absent, "")

	o.read = func(c *client) (string, error) {
		text, err := c.sieve(o.user, fmt.Sprintf("GETSCRIPT %q", o.name))
		if err != nil && strings.Contains(err.Error(), "NONEXISTENT") {
			return absent, nil
		}
		return version.FindString(text), err
	}
}

func (o *object) planCalendar() {
	const event = "BEGIN:VCALENDAR\r\nVERSION:2.0\r\nPRODID:test\r\nBEGIN:VEVENT\r\nUID:%s\r\nDTSTAMP:20260101T100000Z\r\n" +
		"DTSTART:20260102T100000Z\r\nDURATION:PT1H\r\nSUMMARY:%s\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n"
	calendar, path := o.name+"/", o.name+"/event.ics"
	then := func(method, state, path, body string) {
		o.then("HTTP-"+method, state, func(c *client) error {
			_, err := c.dav(o.user, method, path, body)
			return err
		})
	}
	then("MKCALENDAR", "empty", calendar, "")
	then("PUT", "version-1", path, fmt.Sprintf(event, o.name, "version-1"))
	then("PUT", "version-2", path, fmt.Sprintf(event, o.name, "version-2"))
	then("DELETE", "empty", path, "")
	then("DELETE", absent, calendar, "")

	o.read = func(c *client) (string, error) {
		text, err := c.dav(o.user, "GET", path, "")
		if !errors.Is(err, errNotFound) {
			return version.FindString(text), err
		}
		if _, err = c.dav(o.user, "PROPFIND", calendar, ""); errors.Is(err, errNotFound) {
			return absent, nil
		}
		return "empty", err
	}
}

func (o *object) planUser() {
	first, second := o.site.rootOf(o.name), o.site.rootOf(o.name+"r")
	o.thenIMAP("CREATE-user", "first", "cyrus", "CREATE "+first+" "+o.home+"!default")
	o.thenIMAP("RENAME-user", "second", "cyrus", "RENAME "+first+" "+second)
	o.thenIMAP("DELETE-user", absent, "cyrus", "SETACL "+second+" cyrus lrswipkxtea", "DELETE "+second)
	o.readNames("cyrus", "GETACL "+first, "GETACL "+second)
}

func (o *object) planMurderctl() {
	name := o.site.address(o.name)
	then := func(state string, args ...string) {
		o.then("mailbox-"+args[0], state, func(c *client) error {
			if _, messages, ok := o.site.platform.murderctl(c.ctx, c.coordinator, append([]string{"mailbox"}, args...)); !ok {
				return errors.New(messages)
			}
			return nil
		})
	}
	then("1024", "create", name, "--quota", "1M", "--backend", o.home)
	then("2048", "quota", name, "2M")
	o.readIMAP(`STORAGE \d+ (\d+)`, "cyrus", "GETQUOTAROOT "+o.site.rootOf(o.name))
}
