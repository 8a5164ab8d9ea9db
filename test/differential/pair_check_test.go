//go:build cyrus

package differential

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
)

var (
	errStopped     = errors.New("replication has stopped")
	errDiffers     = errors.New("the servers differ")
	errUnprotected = errors.New("the pair is not protected")
)

// check starts the replica if necessary. Replication must continue, and make both servers equal.
func (p *pair) check() error {
	if !p.replica.Running() {
		must(p.t, p.replica.Start())
	}

	deadline := time.Now().Add(p.patience)
	await := func(try func() error) error {
		for pause := 50 * time.Millisecond; ; pause = min(pause*3/2, 3*time.Second) {
			if err := try(); err == nil || time.Now().After(deadline) {
				return err
			}
			if pause > time.Second {
				p.followAdvice()
			}
			time.Sleep(pause)
		}
	}

	for _, try := range []func() error{p.checkLog, p.sendMail, p.checkLog, p.checkEqual, p.checkProtected} {
		if err := await(try); err != nil {
			return err
		}
	}
	return nil
}

var (
	keywordAdvice = regexp.MustCompile(`on be2\S+ free the slots .*: env \S+ cyr_expire (.*)`)
	inboxAdvice   = regexp.MustCompile(`refuses mailbox "(user\.\w+)".*\n.*\n.*#if-a-name-was-reused`)
)

// followAdvice makes the repairs for which a pair may need an operator.
func (p *pair) followAdvice() {
	report, _ := p.murderctl("doctor") // it fails if it finds a problem
	if m := keywordAdvice.FindStringSubmatch(report); m != nil {
		p.t.Log("following doctor:", m[0])
		_, err := p.replica.Exec("cyr_expire", strings.Fields(m[1])...)
		must(p.t, err)
	}

	if m := inboxAdvice.FindStringSubmatch(report); m != nil && p.mayDeleteCopy {
		p.mayDeleteCopy = false
		_, err := p.murderctl("mailbox", "delete-copy", m[1], "--at", p.replica.Server, "--force", "--yes")
		must(p.t, err)
	}
}

func (p *pair) sendMail() error {
	response, err := p.deliver("Subject: check\r\n\r\ntext\r\n", bystander)
	if err != nil || response != "OK" {
		return errors.Join(fmt.Errorf("%w: mail for %s: %s", errStopped, bystander, response), err)
	}
	return nil
}

func (p *pair) checkLog() error {
	if pending := pendingChanges(p.backend); len(pending) > 0 {
		return fmt.Errorf("%w: the sync log has %d entries, from %.100q", errStopped, len(pending), pending[0])
	}
	return nil
}

func (p *pair) checkEqual() error {
	users := append(p.users(), admin)
	backend, err := readContents(p.backend, users)
	if err != nil {
		return fmt.Errorf("reading the backend: %w", err)
	}
	replica, err := readContents(p.replica, users)
	if err != nil {
		return fmt.Errorf("reading the replica: %w", err)
	}

	p.mergeExpired(backend, replica)

	all := maps.Clone(backend)
	maps.Copy(all, replica)
	var lines []string
	for f := range all {
		if backend[f] != replica[f] && !p.excused(f, backend, replica) {
			lines = append(lines, fmt.Sprintf("%.80s %s %.80s: backend %.100q, replica %.100q", f.subject, f.uid, f.field, backend[f], replica[f]))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	slices.Sort(lines)
	return fmt.Errorf("%w in %d places:\n%s", errDiffers, len(lines), strings.Join(lines[:min(len(lines), 20)], "\n"))
}

func (p *pair) checkProtected() error {
	client, err := p.cluster.Admin("c1")
	must(p.t, err)
	defer client.Close()

	list, err := failover.ListPairs.Do(p.t.Context(), client)
	if err == nil && !slices.ContainsFunc(list, func(s pairstatus.Status) bool { return s.Protected }) {
		return errUnprotected
	}
	return err
}
