package move

import (
	"context"
	"fmt"
	"slices"

	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/pairs/pairoptions"
	"murder/cluster/service/jobs"
	"murder/internal/sievescan"
)

// checkServerData refuses a move to a backend that is known to lack the user's deny entry, or one of the global scripts in use.
// Without that script, Cyrus would deliver with no rule at all. Copying it could change the filtering of the target's other users.
func (w *worker) checkServerData(ctx context.Context, user string, scripts []string) error {
	source := pairoptions.ServerData(ctx, w.host, w.From)
	entry, denied := source.Denied(user)
	if source == nil || !denied && len(scripts) == 0 {
		return nil
	}
	target := pairoptions.ServerData(ctx, w.host, w.To)
	if target == nil {
		return nil
	}

	refuse := func(lacking, action string) error {
		return jobs.Permanent(fmt.Errorf("%s stays on %s: %s lacks %s; %s there, then murderctl move retry %s",
			displayName(w.ns, w.Name), w.From, w.To, lacking, action, backends.MoveID(w.ID)))
	}

	if _, present := target.Denied(user); denied && !present {
		return refuse("the user's deny entry", "run "+admin.CyrusCommand("cyr_deny", "-s", admin.ShellWord(string(entry.Services)), "--", admin.ShellWord(user)))
	}

	domain, _ := w.Name.Split()
	for i := 0; i < len(scripts); i++ {
		_, used := source.Script(domain, scripts[i])
		script, present := target.Script(domain, scripts[i])
		if used && !present {
			return refuse(fmt.Sprintf("the global Sieve script %q", scripts[i]), "install it")
		}
		for _, name := range sievescan.Globals(string(script.Source)) {
			if !slices.Contains(scripts, name) {
				scripts = append(scripts, name)
			}
		}
	}
	return nil
}
