package backendjoin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"murder/cluster/pairs/pairjob"
	"murder/cluster/pairs/pairstatus"
	"murder/internal/sleep"
)

// rejoins reports whether this host replaces a server that has failed over. The cluster then copies the mail to it.
func (j *Join) rejoins() bool { return j.Site.Fenced && j.Site.Primary != "" }

// awaitRejoin follows the cluster's job, which continues without this command.
func (j *Join) awaitRejoin(ctx context.Context) error {
	for {
		pairs, err := j.readPairs(ctx)
		if err != nil {
			return err
		}
		status, err := rejoinProgress(pairs, j.want.Name)
		if err != nil {
			return err
		}
		if status == "" {
			j.Site.Fenced, j.host.HasMail = false, true
			return j.awaitComparison(ctx)
		}

		j.progress("%s", status)
		if err := sleep.OrError(ctx, time.Second); err != nil {
			return err
		}
	}
}

// rejoinProgress returns "" once the server is no longer fenced.
func rejoinProgress(pairs []pairstatus.Status, server string) (string, error) {
	i := slices.IndexFunc(pairs, func(s pairstatus.Status) bool { return s.Backend == server && s.State != pairstatus.StateActive })
	if i < 0 {
		return "", nil
	}

	job := cmp.Or(pairs[i].Job, &pairjob.Job{Finished: true})
	switch r := job.Recovery; {
	case job.Finished:
		return "", fmt.Errorf("the copy has stopped (%.300q): on a coordinator, follow murderctl doctor", cmp.Or(job.Error, "some users were left out"))
	case job.Error != "" && job.State != "running":
		return fmt.Sprintf("retrying after %.300q", job.Error), nil
	case r != nil && r.Users > 0:
		return fmt.Sprintf("copied %d of %d users and shared mailboxes", r.Checked, r.Users), nil
	}
	return "waiting for the copy to start", nil
}
