package backendjoin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/supervisor"
	"murder/fsm"
	"murder/internal/cyrushost"
	"murder/internal/mbox"
	"murder/internal/sleep"
)

const (
	copyBatch = 20 // users for one sync_client, which costs a login
	// copyAttempts allows for a user whom the rolling sync_client has locked, and for an election.
	copyAttempts = 4
	// maxFailuresInRow means that the fault is not in the mailboxes.
	maxFailuresInRow = 3
	// maxStalledSeconds is for how long in all the leader's copy may fail before this command copies the mail.
	maxStalledSeconds = 60
)

func copied(lag supervisor.Lag) bool { return lag.Complete && lag.Known() }

// needsCopy is false for a host that awaits a restore, which would otherwise wait for a replica that is lost too.
func (j *Join) needsCopy() bool {
	return j.Site.Replica != "" && !j.Site.Fenced && !j.wiped() && (j.state.CopyDue || j.state.Copy != copyPosition{} || !j.protected && !copied(j.lag))
}

// AwaitsCopy reports whether this server is a new replica, whose backend has yet to send its mail.
func (j *Join) AwaitsCopy() bool { return j.Site.Primary != "" && !j.host.HasMail && !copied(j.lag) }

// checkNotNewer protects the replica, because sync_client -u deletes the folders that only it has (sync_support.c, do_user_main).
func checkNotNewer(lag supervisor.Lag) error {
	switch {
	case lag.Restored:
		return errors.New("the replica has newer data than this server, as after a restore from a backup: follow murderctl doctor")
	case lag.Ahead.Count > 0:
		return fmt.Errorf("the replica has mail that this server lacks, in %s, and replication could delete it: follow murderctl doctor", lag.Ahead.First)
	}
	return nil
}

// copyObstacle returns what the copy must wait for. A replica that is in use could be ahead, and a new leader does not know that yet.
func copyObstacle(lag supervisor.Lag, inUse bool) string {
	switch {
	case lag.ReplicaError != "":
		return fmt.Sprintf("the leader cannot use the replica: %.200q", lag.ReplicaError)
	case inUse && !lag.Complete:
		return "the leader has not finished comparing the servers"
	}
	return ""
}

func (j *Join) awaitReplica(ctx context.Context) error {
	inUse := j.conf.Option("sync_host") != "" && j.state.Copy == copyPosition{}
	for end := time.Now().Add(time.Minute); ; {
		lag, err := j.readLag(ctx)
		if err != nil {
			return err
		}
		obstacle := copyObstacle(lag, inUse)
		if obstacle == "" {
			return checkNotNewer(lag)
		}
		if time.Now().After(end) {
			return fmt.Errorf("nothing was copied, because %s; see murderctl doctor", obstacle)
		}

		j.progress("waiting, because %s", obstacle)
		if err := sleep.OrError(ctx, time.Second); err != nil {
			return err
		}
	}
}

// awaitPacedCopy leaves the messages of a synchronous pair to the leader, which copies them in parts. sync_client -u locks a user
// for the whole copy (sync_support.c, sync_do_user). Mail for that user stops rolling replication, and all deliveries wait for that.
func awaitPacedCopy(ctx context.Context, read func(context.Context) (pairstatus.Status, error), progress func(string, ...any)) error {
	for stalled := 0; stalled < maxStalledSeconds; {
		pair, err := read(ctx)
		if err != nil || pair.Sync == fsm.SyncOff || pair.Protection == nil || pair.Protection.Status == "in" {
			return err
		}
		if pair.Protection.Delay != "" || pair.Lag == nil {
			stalled++
		}

		progress("waiting while the leader copies the messages")
		if err := sleep.OrError(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}

func (j *Join) copyMail(ctx context.Context) error {
	j.state.CopyDue = true
	if err := j.state.save(); err != nil {
		return err
	}

	if err := awaitPacedCopy(ctx, j.readPair, j.progress); err != nil {
		return err
	}
	if err := j.awaitReplica(ctx); err != nil {
		return err
	}
	names, err := j.tools.Mailboxes(ctx) // again: only what is created from now on is in the sync log
	if err != nil {
		return err
	}
	units := cyrushost.CopyUnits(names)
	total := len(units)

	if j.state.Copy.ReplicaIndex != j.Site.ReplicaIndex {
		j.state.Copy = copyPosition{ReplicaIndex: j.Site.ReplicaIndex}
	}
	if through := j.state.Copy.Through; through != "" {
		units = slices.DeleteFunc(units, func(name mbox.Name) bool { return name <= through })
		j.say("  resuming after %s", through)
	}

	c := copier{pause: 2 * time.Second, done: total - len(units)}
	c.send = func(ctx context.Context, batch []mbox.Name) error {
		return j.replicate(ctx, batch, fmt.Sprintf("copied %d of %d users and shared mailboxes; now at %s", c.done, total, batch[0]))
	}
	c.checkpoint = func(through mbox.Name) error {
		j.state.Copy.Through = through
		return j.state.save()
	}
	if err := c.run(ctx, units); err != nil {
		return fmt.Errorf("the replica is incomplete; see murderctl doctor and the mail logs of both servers:\n%w", err)
	}

	j.say("  copied %d of %[1]d users and shared mailboxes", total)
	j.state.Copy, j.state.CopyDue = copyPosition{}, false
	if err := j.state.save(); err != nil {
		return err
	}
	return j.awaitComparison(ctx)
}

// replicate repeats the status line meanwhile, because one user can take an hour.
func (j *Join) replicate(ctx context.Context, batch []mbox.Name, status string) error {
	result := make(chan error)
	go func() { result <- j.tools.Replicate(ctx, *j.want.Namespace, batch) }()
	for {
		j.progress("%s", status)
		select {
		case err := <-result:
			return err
		case <-time.After(6 * progressEvery):
		}
	}
}

// awaitComparison keeps the check from reporting what the leader found before the copy.
func (j *Join) awaitComparison(ctx context.Context) error {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		lag, err := j.readLag(ctx)
		if err != nil || copied(lag) {
			return err
		}
		j.progress("waiting for the leader to compare the servers")
		if err := sleep.OrError(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}

// copier sends sorted units in batches. A corrupt mailbox does not keep the others from being copied.
type copier struct {
	send       func(context.Context, []mbox.Name) error
	checkpoint func(through mbox.Name) error // all units up to this one are copied
	pause      time.Duration

	done, inRow int
	failures    []error
}

func (c *copier) run(ctx context.Context, units []mbox.Name) error {
	for batch := range slices.Chunk(units, copyBatch) {
		if err := c.send(ctx, batch); err == nil {
			c.done, c.inRow = c.done+len(batch), 0
		} else {
			c.sendEach(ctx, batch)
		}

		if c.inRow >= maxFailuresInRow {
			break
		}
		if len(c.failures) > 0 {
			continue
		}
		if err := c.checkpoint(batch[len(batch)-1]); err != nil {
			return err
		}
	}
	return errors.Join(c.failures...)
}

func (c *copier) sendEach(ctx context.Context, batch []mbox.Name) {
	for _, name := range batch {
		err := c.retry(ctx, name)
		if err == nil {
			c.done, c.inRow = c.done+1, 0
			continue
		}

		c.failures, c.inRow = append(c.failures, fmt.Errorf("%s: %w", name, err)), c.inRow+1
		if c.inRow >= maxFailuresInRow {
			return
		}
	}
}

func (c *copier) retry(ctx context.Context, name mbox.Name) (err error) {
	for attempt := range copyAttempts {
		if err := sleep.OrError(ctx, time.Duration(attempt)*c.pause); err != nil {
			return err
		}
		if err = c.send(ctx, []mbox.Name{name}); err == nil {
			break
		}
	}
	return err
}
