//go:build cyrus || sim

package operations

import (
	"context"
	"slices"
	"strconv"
	"time"
)

// jobStep is in the line that a coordinator logs when it has committed a step of a job.
const jobStep = `msg="job step"`

// downtime is how long a crashed coordinator stays away if there are others. They resume its jobs meanwhile.
const downtime = 20 * time.Second

// crashAt has a coordinator killed during the next step of the script, when that has committed so many steps of its jobs.
func (s *site) crashAt(steps string) {
	s.crashAfter, _ = strconv.Atoi(steps) // 0 is for never
}

// doWithCrash runs a step, and carries out an earlier crash-at.
func (s *site) doWithCrash(st step) {
	left := s.crashAfter
	s.crashAfter = 0
	hasFault := func(id string) bool { return s.faults[id] != nil }
	if left == 0 || !slices.Contains(jobVerbs, st[0]) || slices.ContainsFunc(coordinators, hasFault) {
		s.do(st)
		return
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	workers := s.platform.watchLogs(ctx, jobStep)
	var victim string
	result := make(chan error, 1)
	go func() {
		for worker := range workers {
			if left--; left == 0 {
				victim = worker
				cancel()
				result <- s.crash(worker)
				return
			}
		}
		result <- nil
	}()

	s.do(st)
	await(stepLimit, func() bool { return ctx.Err() != nil || s.idle() })
	cancel()
	must(<-result)
	if victim != "" {
		s.note(victim + " was killed in a job")
	}
}

func (s *site) crash(id string) error {
	if err := s.cluster.Kill(id); err != nil {
		return err
	}
	if s.config.hasHosts() {
		time.Sleep(downtime)
	}
	return s.cluster.Start(id)
}
