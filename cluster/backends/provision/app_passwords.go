package provision

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/identity"
	"murder/cluster/service"
	"murder/internal/mbox"
)

// App passwords are in a file that the operator copies to each frontend, so a coordinator can only report them.
const callAppPasswords = "provision-app-passwords"

type appPassword struct {
	Node  string `json:"node"`
	File  string `json:"file"`
	Label string `json:"label"`
}

func (s *Service) serveAppPasswords(_ context.Context, _ identity.Member, user mbox.UserID) (list []appPassword, _ error) {
	file, labels := s.cfg.AppPasswords(user)
	for _, label := range labels {
		list = append(list, appPassword{s.host.ID, file, label})
	}
	return list, nil
}

// appPasswords returns where and how to revoke a name's app passwords, if it has any, and the nodes that have not said.
func (s *Service) appPasswords(ctx context.Context, user mbox.UserID) (revoke string, unchecked []string) {
	found, missing, err := service.Gather[appPassword](ctx, s.host, callAppPasswords, user)
	if err != nil {
		return "", []string{"the frontends"}
	}

	nodes := make(map[string][]string) // by command
	for _, p := range found {
		command := fmt.Sprintf("murderctl user app-password remove --file %s -- %s %s",
			admin.ShellWord(p.File), admin.ShellWord(user), admin.ShellWord(p.Label))
		nodes[command] = append(nodes[command], p.Node)
	}
	var steps []string
	for _, command := range slices.Sorted(maps.Keys(nodes)) {
		steps = append(steps, "on "+strings.Join(nodes[command], ", ")+": "+command)
	}
	return strings.Join(steps, "\nand "), slices.Sorted(maps.Keys(missing))
}
