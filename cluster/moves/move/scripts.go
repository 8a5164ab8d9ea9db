package move

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/service/jobs"
	"murder/fsm"
)

// scriptsPatience is how long opening a user's Sieve scripts may take before they count as locked.
const scriptsPatience = 10 * time.Second

// inspectPatience is the same for a plan, for which an operator waits.
const inspectPatience = 3 * time.Second

// unlockScripts ends the user's sessions with a short hold if one of them has locked the Sieve scripts, because the copy and
// the XFER would wait for it. See cyrusadmin.Client.AwaitScripts.
func (w *worker) unlockScripts(ctx context.Context) error {
	if locked, err := w.scriptsLocked(ctx); !locked {
		return err
	}
	if err := w.hold(ctx); err != nil {
		return err
	}
	if err := w.enter(fsm.MoveCopying); err != nil {
		return err
	}
	if locked, err := w.scriptsLocked(ctx); !locked {
		return err
	}
	return jobs.Backoff(w.settings.RetryDelay, fmt.Errorf(
		"the Sieve scripts of %s are locked on %s: close any ManageSieve session of that user that does not go through a frontend", w.params.Name, w.From))
}

func (w *worker) scriptsLocked(ctx context.Context) (bool, error) {
	if !w.Name.IsInbox() {
		return false, nil
	}
	limited, cancel := context.WithTimeout(ctx, scriptsPatience)
	defer cancel()
	err := w.pair.Source.AwaitScripts(limited, w.Name)
	if limited.Err() == nil {
		return false, err
	}
	w.disconnect()
	err = w.connect(ctx)
	return err == nil, err
}
