package move

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"murder/cluster/service/jobs"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrussync"
	"murder/internal/imapclient"
	"murder/internal/mbox"
)

// outage marks an error that ends without the move's doing. It is no failed attempt until Settings.Timeout is over.
type outage struct{ error }

func (e outage) Unwrap() error { return e.error }

func isOutage(err error) bool {
	if errors.Is(err, errMisconfigured) || errors.Is(err, imapclient.ErrCredentials) || refusalText(err) != "" {
		return false
	}
	for _, cause := range []error{backend.ErrDown, io.EOF, io.ErrUnexpectedEOF, context.DeadlineExceeded, mbox.ErrUnavailable, mbox.ErrUnknownOutcome} {
		if errors.Is(err, cause) {
			return true
		}
	}
	return errors.As(err, new(outage)) || errors.As(err, new(*net.OpError)) || errors.As(err, new(*imapclient.ByeError))
}

// refusalText returns the reason that a backend has given, or "" for any other error.
func refusalText(err error) string {
	if refusal, ok := errors.AsType[*imapclient.StatusError](err); ok {
		return cmp.Or(refusal.Text, "no reason given")
	}
	return ""
}

// explain says what to do about a refused XFER. Cyrus: imap_err.et has the texts.
func (w *worker) explain(ctx context.Context, err error) error {
	text := refusalText(err)
	if text == "" || !w.Name.IsInbox() {
		return err
	}
	if _, lost := w.pair.Target.Folder(ctx, w.Name); lost != nil && !errors.Is(lost, cyrusadmin.ErrNoMailbox) {
		return fmt.Errorf("%s: %w", w.To, lost)
	}
	switch {
	case strings.Contains(text, "not supported"):
		return jobs.Permanent(fmt.Errorf("%s does not allow moves (%s): set allowusermoves: yes in its imapd.conf", w.From, text))
	case strings.Contains(text, "unavailable"):
		return fmt.Errorf("%s cannot connect to %s or log in there (%s): check its proxy_authname and proxy_password, and the network; "+
			"if the target offers Kerberos, set force_sasl_client_mech as in docs/reference/backend-manual-setup.md#imapdconf", w.From, w.To, text)
	case strings.Contains(text, "Bad protocol"), strings.Contains(text, "denied the operation"):
		return fmt.Errorf("%s refuses the transfer (%s): check that it has the partition and disk space, and that its admins include the proxy_authname of %s; the logs of both name any folder that is at fault", w.To, text, w.From)
	}
	return fmt.Errorf("XFER failed: %w", err)
}

// notAnOutage returns the real cause of a lost connection if both backends are up, or nil. Cyrus also drops connections if its
// disk is full.
func (w *worker) notAnOutage(ctx context.Context, lost error) error {
	w.disconnect()
	defer w.disconnect()
	err := w.connect(ctx)
	if err == nil {
		err = w.findPartition(ctx)
	}
	if err == nil {
		err = w.pair.CheckNotFull(ctx, cmp.Or(w.pair.Partition, w.params.FromPartition))
	}
	switch {
	case errors.Is(err, cyrussync.ErrRefused):
		return err
	case err == nil:
		return w.countDrop(lost)
	}
	return nil
}

// conclude decides what the end of an attempt means for the move, and stores the progress.
func (w *worker) conclude(ctx context.Context, err error) error {
	if ctx.Err() != nil { // the lease is lost
		return err
	}
	step := w.Step
	switch step {
	case "", fsm.MoveHolding:
		step = fsm.MoveCopying
	case fsm.MoveChecking: // the user is at the target, and need not wait for the source
		step = stepFinishing
	}
	err = w.classify(ctx, err, step != fsm.MoveCopying)
	w.Needs = w.flagsAfter(err)
	action, _ := jobs.Action(err)
	if encode(w.progress) != w.task.Item.Data && step != StepDone || step != w.Step {
		if lost := w.enter(step); lost != nil {
			return lost
		}
	}
	result := map[fsm.ItemAction]string{fsm.RetainItem: "done", fsm.AbortItem: "aborted", fsm.PostponeItem: "postponed", fsm.RetryItem: "error", fsm.FailItem: "error"}[action]
	if action == fsm.FailItem && step == StepSuspect {
		result = "suspect"
	}
	w.metrics.attempts.WithLabelValues(result).Inc()
	return err
}

// classify marks an error for the job runner. Once a move has switched, or may have, every error is waited out like an
// outage, because a long backoff would keep the user waiting.
func (w *worker) classify(ctx context.Context, err error, switched bool) error {
	downSince := w.DownSince
	w.DownSince = 0
	if _, decided := jobs.Action(err); decided {
		return err
	}
	if !switched && w.OurCopy && isOutage(err) {
		err = cmp.Or(w.notAnOutage(ctx, err), err)
		if _, decided := jobs.Action(err); decided {
			return err
		}
	}
	giveUp := func(err error) error {
		// An abort must be able to free the name even if a backend is permanently lost.
		if (w.Abort || w.task.Job.State == fsm.JobAborted) && (!switched || errors.Is(err, backend.ErrFenced)) {
			return jobs.Aborted(fmt.Sprintf("a copy may remain on %s or %s: %v", w.From, w.To, err))
		}
		return jobs.Permanent(err)
	}
	switch {
	case errors.Is(err, backend.ErrFenced):
		return giveUp(err)
	case switched || isOutage(err):
		now := w.host.Now()
		if downSince == 0 {
			downSince = now.UnixMilli()
		}
		down := now.Sub(time.UnixMilli(downSince))
		if down >= w.settings.Timeout {
			return giveUp(fmt.Errorf("gave up after %v: %w", w.settings.Timeout, err))
		}
		w.DownSince = downSince
		return jobs.Postpone(min(max(down/8, time.Second), 15*time.Second), err)
	case errors.Is(err, errMisconfigured), errors.Is(err, imapclient.ErrCredentials), errors.Is(err, cyrussync.ErrSameServer), errors.Is(err, cyrussync.ErrReplicating):
		return giveUp(err)
	case errors.Is(err, cyrussync.ErrReplicaBehind):
		return w.postponeForReplica(err)
	case errors.Is(err, cyrussync.ErrForeignCopy), errors.Is(err, cyrussync.ErrCopyChanged), errors.Is(err, cyrussync.ErrUnmatched):
		return w.failOnChangedCopy(ctx, err)
	case errors.Is(err, cyrussync.ErrSharedFiles), errors.Is(err, cyrussync.ErrRefused) && !w.OurCopy:
		return jobs.Permanent(err)
	case errors.Is(err, cyrussync.ErrRefused): // a partial copy must not keep a disk full
		w.disconnect()
		if failed := w.removeCopy(ctx, w.origin()); failed != nil {
			err = fmt.Errorf("%w; the partial copy is still there: %w", err, failed)
		}
		return jobs.Permanent(err)
	}
	return jobs.Backoff(w.settings.RetryDelay<<min(w.task.Item.Failures, 6), err)
}
