package admin

import (
	"context"
	"net/http"
	"sync"
	"time"
)

// siteHealthAge limits how often unauthenticated callers can make the frontends probe every backend.
const siteHealthAge = 5 * time.Second

// The states of a SiteHealth.
const (
	SiteOK       = "ok"
	SiteWarning  = "warning"  // all problems can wait until working hours
	SiteCritical = "critical" // a problem has UrgencyNow
)

// SiteHealth is doctor's verdict, for monitoring systems. Only the findings' text depends on the caller's access.
type SiteHealth struct {
	State    string    `json:"state"`
	Findings []Finding `json:"findings"` // the most urgent first

	Critical         int `json:"critical"`
	Warnings         int `json:"warnings"`
	BackendsDown     int `json:"backends_down"` // including replicas
	UsersWithoutMail int `json:"users_without_mail"`
	Nodes            int `json:"nodes"`
	NodesUp          int `json:"nodes_up"`
	Voters           int `json:"voters"`
	VotersUp         int `json:"voters_up"`
	Mailboxes        int `json:"mailboxes"`
}

// GetSiteHealth is below /v1/, where RequireOwnHost protects what only local callers may read.
var GetSiteHealth = Endpoint[None, SiteHealth]{Method: "GET", Path: "/v1/health", Access: AccessPublic,
	Summary:  "Return doctor's verdict, cached for 5 seconds. With public access, findings have no text, and name only nodes and backends.",
	Response: Body{Format: "with status 200, or 503 if critical", Statuses: []int{http.StatusServiceUnavailable}}}

// Site is what a SiteHealth is derived from.
type Site interface {
	Finder
	Status(context.Context) Status
	IsBackend(name string) bool
}

// SiteHealthRoutes serves a site's SiteHealth.
func SiteHealthRoutes(site Site) []Route {
	cache := &siteHealthCache{site: site, lock: make(chan struct{}, 1)}
	return []Route{GetSiteHealth.HandleRaw(cache.serve)}
}

type siteHealthCache struct {
	site Site

	lock         chan struct{} // not a mutex, so that a request can stop waiting
	expires      time.Time
	full, public SiteHealth
}

func (c *siteHealthCache) serve(w http.ResponseWriter, r *http.Request) {
	health, err := c.get(r.Context())
	if err != nil {
		writeError(w, err)
		return
	}

	code := http.StatusOK
	if health.State == SiteCritical {
		code = http.StatusServiceUnavailable
	}
	w.Header().Set(healthHeader, "1")
	writeJSON(w, code, health)
}

func (c *siteHealthCache) get(ctx context.Context) (SiteHealth, error) {
	select {
	case c.lock <- struct{}{}:
		defer func() { <-c.lock }()
	case <-ctx.Done():
		return SiteHealth{}, ctx.Err()
	}

	if time.Now().After(c.expires) {
		c.refresh()
	}
	if CallerOf(ctx).Access < AccessLocal {
		return c.public, nil
	}
	return c.full, nil
}

// refresh does not use a request's context: if that client disconnected, all nodes would be cached as unreachable.
func (c *siteHealthCache) refresh() {
	ctx, cancel := context.WithTimeout(context.Background(), requestLimit)
	defer cancel()

	var status Status
	var wg sync.WaitGroup
	wg.Go(func() { status = c.site.Status(ctx) })
	found := c.site.Findings(ctx)
	wg.Wait()

	c.full = judgeSite(status, withoutConsequences(found))
	c.public = c.full.redacted(func(name string) bool {
		_, isNode := status.Member(name)
		return isNode || c.site.IsBackend(name)
	})
	c.expires = time.Now().Add(siteHealthAge)
}

func judgeSite(s Status, found []Finding) SiteHealth {
	own, _ := s.Member(s.Node)
	h := SiteHealth{State: SiteOK, Findings: found, Nodes: len(s.Nodes), Voters: s.Voters, VotersUp: s.VotersUp, Mailboxes: own.Mailboxes}
	for _, n := range s.Nodes {
		if n.Error == "" {
			h.NodesUp++
		}
	}

	for _, f := range found {
		switch f.Severity() {
		case SiteCritical:
			h.Critical++
		case SiteWarning:
			h.Warnings++
		}
		if f.Outage {
			h.BackendsDown++
			h.UsersWithoutMail += f.Users
		}
	}

	if h.Critical > 0 {
		h.State = SiteCritical
	} else if h.Warnings > 0 {
		h.State = SiteWarning
	}
	return h
}

// Severity returns the state of a site that has only this finding.
func (f Finding) Severity() string {
	switch {
	case f.Level != LevelProblem:
		return SiteOK
	case f.Urgency == UrgencyNow:
		return SiteCritical
	}
	return SiteWarning
}

// redacted drops the notices and all free text, which can name users, folders, files and weak settings. It keeps the names
// of hosts, as /metrics and /healthz/cluster do.
func (h SiteHealth) redacted(isHost func(string) bool) SiteHealth {
	problems := []Finding{}
	for _, f := range h.Findings {
		if f.Level != LevelProblem {
			continue
		}
		brief := Finding{Level: f.Level, Kind: f.Kind, Urgency: f.Urgency, Outage: f.Outage, Users: f.Users}
		if isHost(f.Subject) {
			brief.Subject = f.Subject
		}
		problems = append(problems, brief)
	}

	h.Findings = problems
	return h
}
