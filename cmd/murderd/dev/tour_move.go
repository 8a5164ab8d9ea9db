package dev

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/emersion/go-smtp"

	"murder/cluster/moves/move"
)

// moveUnderLoad returns a step that moves the first user while one message after another is delivered to them, and then
// looks for each of these messages.
func (g *guide) moveUnderLoad(to Backend) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		user := g.o.Users[0]
		var status move.PlanStatus
		var moveErr error
		moved := make(chan struct{})
		go func() {
			defer close(moved)
			status, moveErr = g.move(ctx, user, to)
		}()
		sent, deferred, err := g.deliverUntil(ctx, moved, user)
		<-moved
		if err := errors.Join(moveErr, err, g.recordAt(ctx, g.plan.frontend(), g.inbox(user), to.Name)); err != nil {
			return "", err
		}
		found, err := g.subjects(ctx, user)
		if err != nil {
			return "", err
		}
		for _, subject := range append(sent, g.subject) {
			if found[subject] != 1 {
				return "", fmt.Errorf("INBOX has the message %q %d times", subject, found[subject])
			}
		}
		return fmt.Sprintf("%d messages were delivered and %d deferred meanwhile; each is on %s exactly once. %s was without access for %s",
			len(sent), deferred, to.Name, user.Name, milli(time.Duration(status.HoldLongestSeconds*float64(time.Second)))), nil
	}
}

// deliverUntil sends messages as an MTA would, the last one after done is closed. It returns the subjects that were accepted.
func (g *guide) deliverUntil(ctx context.Context, done <-chan struct{}, to Account) (sent []string, deferred int, err error) {
	for last := false; !last; {
		select {
		case <-done:
			last = true
		case <-time.After(pollPause):
		}
		subject := fmt.Sprint("Sent during a move, ", time.Now().UnixNano())
		err := g.send(ctx, subject, to)
		if refusal, ok := errors.AsType[*smtp.SMTPError](err); ok && refusal.Temporary() {
			deferred++
			continue
		} else if err != nil {
			return nil, 0, err
		}
		sent = append(sent, subject)
	}
	return sent, deferred, nil
}

// move does what murderctl move user USER --to BACKEND --now --yes does.
func (g *guide) move(ctx context.Context, user Account, to Backend) (status move.PlanStatus, err error) {
	conn, err := g.client(g.plan.nodes[0])
	if err != nil {
		return status, err
	}
	defer conn.Close()
	preview, err := move.PreviewPlan.Call(ctx, conn, move.Query{Users: []string{user.Name}, To: to.Name})
	if err != nil {
		return status, err
	}
	req := move.Submission{Options: move.Options{Title: preview.Title, By: "tour", Now: true}}
	for _, m := range preview.Moves {
		req.Moves = append(req.Moves, m.Request)
	}
	for status, err = move.SubmitPlan.Call(ctx, conn, req); err == nil; time.Sleep(pollPause) {
		if status, err = move.GetPlan.At(strconv.Itoa(int(status.ID))).With("limit", "1").Do(ctx, conn); err != nil {
			break
		}
		if m := status.Moves[0]; status.Done == 1 {
			return status, nil
		} else if m.Error != "" || status.Finished() {
			return status, fmt.Errorf("the move is %s: %s", m.Step, m.Error)
		}
	}
	return status, err
}
