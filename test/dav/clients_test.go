//go:build cyrus

package dav

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/imapline"
)

const caldavScript = `
import caldav, sys
url, password, event = sys.argv[1], sys.argv[2], sys.stdin.read()
for user in sys.argv[3:]:
    principal = caldav.DAVClient(url, username=user, password=password).principal()
    calendar = principal.make_calendar(name="Work", cal_id="work")
    calendar.save_event(event)
    print("events of", user, len(calendar.events()))
`

func (s *site) pythonCalDAV(t *testing.T) {
	users := []string{"new1", "new2", "new3", "new4", "new5"}
	out := run(t, event("first"), python, append([]string{"-c", caldavScript, s.url + "/", password}, users...)...)
	list := func(user string) []string {
		c, err := imapline.Login(s.cluster.Addr("f1", "imap"), user, password)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		names, err := c.List("*")
		if err != nil {
			t.Fatal(err)
		}
		return names
	}
	s.cluster.AwaitEqual(t)
	all := list(s.rig.Admin())
	for _, user := range users {
		if !strings.Contains(out, "events of "+user+" 1\n") {
			t.Errorf("%s does not have one event:\n%s", user, out)
		}
		if !slices.Contains(all, "user."+user+".#calendars.work") {
			t.Errorf("the calendar of %s is not in the map: %v", user, all)
		}
		if own := list(user); !slices.Equal(own, []string{"INBOX"}) {
			t.Errorf("%s lists %v, want only INBOX", user, own)
		}
	}
}

// vdirsyncer syncs 10 events and 10 cards for each of two users, one per backend, from one device to another.
func (s *site) vdirsyncer(t *testing.T, url, user1, user2 string) {
	kinds := []struct{ storage, suffix, collection string }{{"caldav", ".ics", "calendars"}, {"carddav", ".vcf", "addressbooks"}}
	write := func(path, text string) {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// sync adds items to a device, syncs it, and returns how many it has then.
	sync := func(items int) int {
		dir := t.TempDir()
		conf := fmt.Sprintf("[general]\nstatus_path = %q\n", dir+"/status")
		for _, user := range []string{user1, user2} {
			for _, k := range kinds {
				pair := user + k.storage
				conf += fmt.Sprintf(vdirsyncerPair, pair, dir+"/"+pair, k.suffix, k.storage, url+"/", user, password, s.cluster.Dir+"/cert.pem")
				write(filepath.Join(dir, pair, "Default", "displayname"), "")
				for i := range items {
					uid := fmt.Sprint("item", i)
					text := event(uid)
					if k.storage == "carddav" {
						text = "BEGIN:VCARD\r\nVERSION:3.0\r\nUID:" + uid + "\r\nFN:" + uid + "\r\nN:" + uid + ";;;;\r\nEND:VCARD\r\n"
					}
					write(filepath.Join(dir, pair, "Default", uid+k.suffix), text)
				}
			}
		}
		write(dir+"/config", conf)
		run(t, "", "vdirsyncer", "-c", dir+"/config", "discover")
		run(t, "", "vdirsyncer", "-c", dir+"/config", "sync")
		files, _ := filepath.Glob(dir + "/*/Default/*.[iv]c[sf]")
		return len(files)
	}
	if first, second := sync(10), sync(0); first != 40 || second != 40 {
		t.Errorf("the devices have %d and %d items, want 40 each", first, second)
	}
	for _, c := range []client{direct(t, s.be1, user1), direct(t, s.be2, user2)} {
		for _, k := range kinds {
			if n := c.count("/dav/"+k.collection+"/user/"+c.user+"/Default/", k.suffix); n != 10 {
				t.Errorf("the backend of %s has %d items in %s, want 10", c.user, n, k.collection)
			}
		}
	}
}

const vdirsyncerPair = `
[pair %[1]s]
a = "%[1]s_local"
b = "%[1]s_remote"
collections = ["Default"]

[storage %[1]s_local]
type = "filesystem"
path = %[2]q
fileext = %[3]q

[storage %[1]s_remote]
type = %[4]q
url = %[5]q
username = %[6]q
password = %[7]q
verify = %[8]q
`

func (s *site) jmap(t *testing.T) {
	blob := make([]byte, 512_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(blob) // never fails
	for _, user := range []string{"u1", "u3"} {
		c := connect(t, s.url, user)
		var answer struct{ Username, APIURL, UploadURL, DownloadURL, BlobID string }
		decode := func(res response) {
			if err := json.Unmarshal([]byte(res.body), &answer); err != nil {
				t.Fatalf("%v: %s", err, res.body)
			}
		}
		if decode(c.want(200, "GET", "/jmap", "")); answer.Username != user {
			t.Fatalf("the session of %s is %+v", user, answer)
		}
		call := `{"using": ["urn:ietf:params:jmap:core", "urn:ietf:params:jmap:mail"], "methodCalls": [["Mailbox/get", {}, "0"]]}`
		if res := c.want(200, "POST", answer.APIURL, call, "Content-Type: application/json"); !strings.Contains(res.body, `"inbox"`) {
			t.Errorf("Mailbox/get: %s", res.body)
		}
		const binary = "application/octet-stream"
		decode(c.want(201, "POST", strings.ReplaceAll(answer.UploadURL, "{accountId}", user), string(blob), "Content-Type: "+binary, "Transfer-Encoding: chunked"))
		url := strings.NewReplacer("{accountId}", user, "{blobId}", answer.BlobID, "{name}", "blob", "{type}", binary).Replace(answer.DownloadURL)
		if got := c.want(200, "GET", url, "").body; got != string(blob) {
			t.Errorf("%s downloads %d bytes that differ from the %d uploaded", user, len(got), len(blob))
		}
	}
}
