package daemon

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"murder/cluster/admin"
	clusterservice "murder/cluster/service"
	"murder/cluster/users/userstatus"
	"murder/internal/auth/oidc"
)

// TryUser implements admin.Process.
func (d *daemon) TryUser(ctx context.Context, q admin.UserQuestion) (admin.UserTrial, error) {
	return d.userStatus.Try(ctx, q)
}

func (d *daemon) loginTester() *userstatus.Tester {
	login := d.users.login.Load()
	if login == nil {
		return nil
	}
	issuers, _ := d.users.remotes["oidc"].(*oidc.Issuers)
	return &userstatus.Tester{
		Login: login, Issuers: issuers, Namespace: namespace(&d.cfg.Namespace), View: d.node.View(), Place: d.place,
		Remote: func(source string) bool { return d.users.remotes[source] != nil },
	}
}

// place is where a source is, if it has not said who has answered: of servers those that do not.
func (d *daemon) place(source string) string {
	switch source {
	case "file":
		return d.cfg.Users.File
	case "app_passwords":
		return d.cfg.Users.AppPasswords
	case "saslauthd":
		return d.cfg.Users.Saslauthd
	}
	if remote := d.users.remotes[source]; remote != nil {
		return strings.Join(slices.Sorted(maps.Keys(remote.Down())), ", ")
	}
	return ""
}

// askForget is put to the processes of all nodes.
var askForget = clusterservice.Method[string, bool]{Name: "process-forget", Access: clusterservice.Coordinators}

// ForgetUser implements admin.Process.
func (d *daemon) ForgetUser(ctx context.Context, user string, everywhere bool) error {
	name := user
	if user != "" {
		id, err := namespace(&d.cfg.Namespace).Canonical(user)
		if err != nil {
			return &admin.Error{Code: http.StatusBadRequest, Message: err.Error()}
		}
		name = string(id)
	}
	if !everywhere {
		d.users.forget(name)
		return nil
	}
	var missing []string
	for _, r := range askForget.AskAll(ctx, d.host, name) {
		if r.Err != nil {
			missing = append(missing, r.Node.ID+": "+r.Err.Error())
		}
	}
	if len(missing) > 0 {
		return &admin.Error{Code: http.StatusServiceUnavailable, Message: "cache not cleared on " + strings.Join(missing, "; ")}
	}
	return nil
}
