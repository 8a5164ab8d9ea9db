// Package handover moves leadership away from a coordinator that slows the cluster down: a tie-breaker, or one with a slow disk
// or a bad link to a pair. It uses Raft's ordinary leadership transfer, so a wrong decision costs only a short pause.
package handover

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"murder/cluster/admin"
	"murder/cluster/consensus/lead"
	"murder/cluster/peer/identity"
	"murder/cluster/peer/transport"
	"murder/cluster/service"
	"murder/fsm"
)

// Node is what the service needs of a node besides its service.Host.
type Node struct {
	TieBreaker bool
	LogDir     string // of the Raft log
	Transfer   func(ctx context.Context, to string) error
}

// Service measures a coordinator's disk, and hands leadership over when another voter is better suited.
type Service struct {
	host *service.Host
	node Node
	disk diskProbe

	badLink atomic.Pointer[admin.Finding] // nil unless this node leads, and has one
}

// New registers the service on a coordinator.
func New(h *service.Host, n Node) *Service {
	s := &Service{host: h, node: n}
	if h.Role != identity.Coordinator {
		return s
	}

	latency := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "murder_disk_flush_seconds", Help: "On a coordinator: median latency of its latest test flushes to the Raft log's disk; 0 just after startup.",
	}, func() float64 { return s.Fitness().Flush.Seconds() })
	h.Register(service.Service{Name: "handover", Core: true, Run: s.run, Findings: s.findings, Metrics: latency,
		Describe: func(status *admin.NodeStatus) { status.TieBreaker = n.TieBreaker }})
	return s
}

// Fitness is what this node reports to the leader.
func (s *Service) Fitness() transport.Fitness {
	f := transport.Fitness{TieBreaker: s.node.TieBreaker, Flush: s.disk.latency(time.Now())}
	if s.host.PairsReached != nil {
		reached, unreached := s.host.PairsReached()
		f.Reached, f.Unreached = reached, uint64(len(unreached))
	}
	return f
}

// run is not a leader task, because its pauses span terms, and the end of the term must not cancel the transfer that causes it.
func (s *Service) run(ctx context.Context) {
	s.host.Go(func(ctx context.Context) { s.disk.run(ctx, filepath.Join(s.node.LogDir, probeFile), s.host.Log) })

	var pace pacing
	for tick := time.Tick(transport.BeatInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		term, err := s.host.Leading()
		if err != nil {
			s.badLink.Store(nil)
			continue
		}

		to, why := choose(s.Fitness(), candidates(term), pace.failed)
		pace.observe(term.Number, why, time.Now())
		s.badLink.Store(s.linkFinding(pace, to))
		if pace.due(time.Now()) {
			s.transfer(ctx, to, why)
			pace.attempted(to, time.Now())
		}
	}
}

// candidates returns the other voters that are in service and have been keeping up.
func candidates(term *lead.Term) (list []candidate) {
	for _, server := range lead.Voters(term.Raft) {
		id := string(server.ID)
		position, _ := term.Position(id)
		record, _ := term.Copy.View().Node(id)
		if id != term.ID && record.State == fsm.NodeActive && position.KeepsUp(transport.BeatInterval) && position.Stalled() == 0 {
			list = append(list, candidate{id, position.Fitness})
		}
	}
	return list
}

func (s *Service) transfer(ctx context.Context, to string, why reason) {
	if why == badLink {
		why.text += ": " + s.unreached()
	}

	s.host.Log.Info("handing over leadership", "peer", to, "reason", why.text)
	s.host.Record(admin.SiteEvent{Kind: admin.EventNode, Subject: s.host.ID, Text: fmt.Sprintf("is handing leadership to %s, because %s", to, why.text)})

	// A slow disk can delay stepping down beyond the library's timeout, although the successor has been elected.
	if err := s.node.Transfer(ctx, to); err != nil && ctx.Err() == nil {
		s.host.Log.Warn("the handover was not confirmed; it is retried if this node still leads", "peer", to, "err", err)
	}
}

func (s *Service) findings() []admin.Finding {
	list := s.diskFindings()
	if link := s.badLink.Load(); link != nil {
		list = append(list, *link)
	}
	return list
}

func (s *Service) diskFindings() []admin.Finding {
	flush := s.Fitness().Flush
	if flush < slowFlush {
		return nil
	}
	return []admin.Finding{{Level: admin.LevelProblem, Kind: "slow-disk", Subject: s.host.ID,
		Detail: fmt.Sprintf("the disk is slow: a flush in %s takes %s", s.node.LogDir, flush.Round(time.Millisecond)),
		Impact: "Folder changes that need this coordinator are delayed.",
		Diagnosis: admin.Diagnose(admin.VerdictSlow, "The disk of "+s.host.ID+" is slow",
			admin.Do("check the kernel log and other I/O load").On(s.host.ID),
			admin.Run("murderctl node check-disk").On(s.host.ID))}}
}

// linkFinding names the servers that this leader misses, and the voter other reaches.
func (s *Service) linkFinding(pace pacing, other string) *admin.Finding {
	if pace.why != badLink || time.Since(pace.since) < reportLinkAfter {
		return nil
	}

	servers := s.unreached()
	return &admin.Finding{Level: admin.LevelProblem, Kind: "link", Subject: s.host.ID, Since: pace.since,
		Detail: fmt.Sprintf("does not reach %s, while %s reaches more servers", servers, other),
		Impact: "Those pairs are not protected until another coordinator leads, which is automatic.",
		Diagnosis: admin.Diagnose(admin.VerdictDown, "The leader "+s.host.ID+" does not reach "+servers,
			admin.Do("check the routes and firewalls to "+servers).On(s.host.ID))}
}

func (s *Service) unreached() string {
	_, servers := s.host.PairsReached()
	return admin.Few(servers)
}
