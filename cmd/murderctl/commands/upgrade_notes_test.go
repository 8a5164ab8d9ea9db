package commands

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/internal/mbox"
)

func TestPublicMailboxesSkipsUsers(t *testing.T) {
	names := []string{"b.test!news", "b.test!user.ann", "b.test!user.bob", "b.test!zoo", "sales", "user.jane", "user.kim", "user.lee", "users"}
	var read []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var page admin.MailboxPage
		after := mbox.Name(r.FormValue("after"))
		if i := slices.IndexFunc(names, func(name string) bool { return mbox.OrderDB.Compare(mbox.Name(name), after) > 0 }); i >= 0 {
			page = admin.MailboxPage{Mailboxes: []admin.Mailbox{{Name: names[i], ACL: string(mbox.CyrusDefaultACL)}}, Next: names[i]}
			read = append(read, names[i])
		}
		if err := json.NewEncoder(w).Encode(page); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	client, err := admin.NewClient(server.Listener.Addr().String(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	u := upgrade{client: client, ctl: &ctl{timeout: time.Minute}}
	got, err := u.publicMailboxes(t.Context())
	if want := []string{"b.test!news", "b.test!zoo", "sales", "users"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
	if len(read) != len(got)+2 {
		t.Errorf("it reads more than one page of each domain's users: %v", read)
	}
}
