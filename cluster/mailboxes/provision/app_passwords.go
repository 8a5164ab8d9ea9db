package provision

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/peer/identity"
	"murder/cluster/service"
	"murder/fsm"
	"murder/internal/mbox"
)

// App passwords are in a file that the operator copies to each frontend, or in the site's database. So a coordinator
// cannot remove them. It can only revoke a file's lines.
var callAppPasswords = service.Method[appPasswordQuery, []appPassword]{Name: "provision-app-passwords", Access: service.Coordinators, NotToAgents: true}

// databaseTimeout ends before Gather gives up, so that a hung database is not taken for a frontend that is down.
const databaseTimeout = 2 * service.CallTimeout

type appPasswordQuery struct {
	User   mbox.UserID `json:"user"`
	Forget bool        `json:"forget,omitempty"` // the name's cached logins, in which a revoked password would still work
}

// appPassword is a line of a file, the rows of a database, or why a database could not be queried.
type appPassword struct {
	Node     string `json:"node"`
	File     string `json:"file,omitempty"`
	Label    string `json:"label,omitempty"`
	Digest   string `json:"digest,omitempty"`
	Database string `json:"database,omitempty"`
	Error    string `json:"error,omitempty"`
}

func (s *Service) serveAppPasswords(ctx context.Context, _ identity.Member, q appPasswordQuery) (list []appPassword, _ error) {
	file, inFile := s.cfg.AppPasswords(q.User)
	for _, p := range inFile {
		list = append(list, appPassword{Node: s.host.ID, File: file, Label: p.Label, Digest: p.Digest()})
	}

	ctx, cancel := context.WithTimeout(ctx, databaseTimeout)
	defer cancel()
	databases, err := s.cfg.AppDatabases(ctx, q.User)
	for _, name := range databases {
		list = append(list, appPassword{Node: s.host.ID, Database: name})
	}
	if err != nil {
		list = append(list, appPassword{Node: s.host.ID, Error: err.Error()})
	}

	if q.Forget {
		s.cfg.ForgetLogins(q.User)
	}
	return list, nil
}

// appPasswordReport is what the frontends know about a name.
type appPasswordReport struct {
	revoke    string   // where and how to revoke its app passwords, if it has any
	outage    string   // why a database could not be queried
	unchecked []string // the nodes that have not responded

	revocations []fsm.Credential // for those in files
	inDatabase  bool
}

func (s *Service) appPasswords(ctx context.Context, q appPasswordQuery) (r appPasswordReport) {
	found := service.Survey(ctx, s.host, callAppPasswords, q)

	var steps []string
	nodes := make(map[string][]string) // by command
	for _, p := range found.Items {
		switch {
		case p.Error != "":
			r.outage = fmt.Sprintf("%s: %.300s", p.Node, p.Error)
		case p.Database != "":
			r.inDatabase = true
			steps = append(steps, fmt.Sprintf("in the database of users.%s: delete the rows of %s", p.Database, q.User))
		default:
			command := fmt.Sprintf("murderctl user app-password remove --file %s -- %s %s",
				admin.ShellWord(p.File), admin.ShellWord(q.User), admin.ShellWord(p.Label))
			nodes[command] = append(nodes[command], p.Node)
			r.revocations = append(r.revocations, fsm.Credential{User: string(q.User), ID: p.Digest, State: fsm.CredentialRemoved})
		}
	}
	for command, at := range nodes {
		steps = append(steps, "on "+strings.Join(at, ", ")+": "+command)
	}
	slices.Sort(steps)
	r.revoke, r.unchecked = strings.Join(slices.Compact(steps), "\nand "), slices.Sorted(maps.Keys(found.Missing))
	return r
}
