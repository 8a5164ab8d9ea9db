package backendjoin

import (
	"context"
	"fmt"
	"time"

	"murder/cluster/admin"
	"murder/cluster/pairs/failover"
	"murder/internal/mbox"
)

// noticeTime lets the nodes notice that Cyrus is back.
const noticeTime = 15 * time.Second

// restartLimit is for how long a restart suspends automatic failover, unless the join sees it end.
func (j *Join) restartLimit() time.Duration {
	return min(j.o.StartTimeout+noticeTime, failover.MaxRestart)
}

// suspendFailover replaces any earlier suspension. A replica needs one too, because the roles can change meanwhile.
// It fails only on a server that is known to fail over automatically.
func (j *Join) suspendFailover(ctx context.Context, limit time.Duration) error {
	if j.want.Replication == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()

	_, err := failover.ExpectRestart.Call(ctx, j.o.Agent, failover.Restart{Backend: mbox.Server(j.want.Name), Seconds: int(limit.Seconds())})
	if err == nil || !j.failsOver {
		return nil
	}
	instead := j.switchOverCommand()
	if j.wiped() {
		instead = admin.Suggest("backend replica auto", j.want.Name, "--off")
	}
	return fmt.Errorf("a restart of Cyrus could cause a failover, and the agent cannot suspend that: %w. If murder was upgraded, "+
		"restart murderd here. Or first run on a coordinator: %s", err, instead)
}

// resuspendFailover only warns, because Cyrus has been stopped already.
func (j *Join) resuspendFailover(ctx context.Context, limit time.Duration) {
	if err := j.suspendFailover(ctx, limit); err != nil {
		j.say("  warning: %v", err)
	}
}

func (j *Join) switchOverCommand() string {
	return "murderctl backend switch-over " + admin.ShellWord(j.want.Name)
}

func (j *Join) restartNotes() []string {
	switch {
	case !j.failsOver || !j.restarts() || j.wiped(): // a switchover would lead to an empty replica
		return nil
	case j.o.Print:
		return []string{"A slow restart of Cyrus causes an automatic failover. Before the printed commands, run on a coordinator: " + j.switchOverCommand()}
	}
	return []string{fmt.Sprintf("Automatic failover is suspended while Cyrus starts, for up to %v, and users wait. To avoid that, first run on a coordinator: %s",
		j.restartLimit(), j.switchOverCommand())}
}
