package cluster

import (
	"testing"

	"murder/internal/mbox"
)

func TestSessionEndIsLoggedOnlyIfItMatters(t *testing.T) {
	t.Parallel()
	f := startRig(t, 1, 1).nodes["f1"]

	for name, c := range map[string]struct {
		kinds  []mbox.Kind
		end    mbox.SessionFlags
		logged float64
	}{
		"create":       {[]mbox.Kind{mbox.Reserve, mbox.Activate}, mbox.LoggedOut, 0},
		"rename":       {[]mbox.Kind{mbox.Activate, mbox.Delete, mbox.Reserve, mbox.Activate}, mbox.LoggedOut, 0},
		"disconnected": {[]mbox.Kind{mbox.Reserve, mbox.Activate}, 0, 1},
		"reservation":  {[]mbox.Kind{mbox.Reserve}, mbox.LoggedOut, 1},
		"delete":       {[]mbox.Kind{mbox.Activate, mbox.Delete}, mbox.LoggedOut, 1},
		"transfer":     {[]mbox.Kind{mbox.Activate, mbox.Deactivate}, mbox.LoggedOut, 1},
	} {
		w := activate("user." + name)
		for _, w.Kind = range c.kinds {
			write(t, f, w)
		}

		w.By.Flags = c.end
		before := counted(t, f.metrics.verdicts)
		write(t, f, mbox.Write{Kind: mbox.EndSession, By: w.By})

		if got := counted(t, f.metrics.verdicts) - before; got != c.logged {
			t.Errorf("%s: the end took %v commands, want %v", name, got, c.logged)
		}
	}
}
