package site

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"murder/test/kit/harness"
	"murder/test/kit/imapline"
)

// addPrometheus adds Debian's Prometheus to the site, with the shipped rules, if make has unpacked it.
func (s *site) addPrometheus() bool {
	program, _ := filepath.Abs("../../bin/prometheus/usr/bin/prometheus")
	rules, _ := filepath.Abs("../../deploy/prometheus/murder.rules.yml")
	if _, err := os.Stat(program); err != nil {
		s.t.Log("dashboard and alerts are not tested: they need Debian's Prometheus")
		return false
	}
	s.write("prometheus.yml", `
global: {scrape_interval: 3s, evaluation_interval: 3s}
rule_files: [/murder.rules.yml]
scrape_configs:
  - job_name: murder
    static_configs:
      - targets: ["c1:7403", "c2:7403", "c3:7403", "f1:7403", "f2:7403"]
`)
	s.override(fmt.Sprintf(`
  prometheus:
    image: murder-mail:2
    command: /prometheus --config.file=/prometheus.yml --storage.tsdb.path=/tmp/data
    dns: 127.0.0.1
    dns_search: .
    tmpfs: [/tmp]
    ports: ["127.0.0.1::9090"]
    volumes: [%q, %q, "./prometheus.yml:/prometheus.yml:ro"]
`, program+":/prometheus:ro", rules+":/murder.rules.yml:ro"))
	return true
}

type sample struct {
	Metric map[string]string
	Value  [2]json.RawMessage // time, value
}

func query(addr, expr string) ([]sample, error) {
	client := http.Client{Timeout: patience}
	resp, err := client.PostForm("http://"+addr+"/api/v1/query", url.Values{"query": {expr}})
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var body struct {
		Error string
		Data  struct{ Result []sample }
	}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil || body.Error != "" {
		return nil, errors.Join(err, fmt.Errorf("%s: %s", expr, body.Error))
	}
	return body.Data.Result, nil
}

type panel struct {
	Type, Title string
	Targets     []struct{ Expr, LegendFormat string }
}

func readDashboard(t *testing.T) []panel {
	var dashboard struct{ Panels []panel }
	text, err := os.ReadFile("../../deploy/grafana/murder.json")
	if err == nil {
		err = json.Unmarshal(text, &dashboard)
	}
	panels := slices.DeleteFunc(dashboard.Panels, func(p panel) bool { return p.Type == "row" })
	if err != nil || len(panels) < 13 {
		t.Fatalf("%d panels, %v", len(panels), err)
	}
	return panels
}

// queryDashboard requires that every query returns a number, with the label that its legend names.
func (s *site) queryDashboard() {
	prometheus, smtp, imap := s.address("prometheus", "9090"), s.address("mta", "25"), s.address("f1", "993")
	variables := strings.NewReplacer("$job", "murder", "$__rate_interval", "5m")
	round, queries := 0, 0
	s.await(func() error {
		round, queries = round+1, 0 // a rate needs events between two scrapes
		errs := errors.Join(send(smtp, fmt.Sprint("traffic-", round), "", "ben"), s.imap(imap, "ben", func(c *imapline.Conn) error {
			_, err := c.OK("CREATE INBOX.traffic-%d", round)
			return err
		}))
		for _, p := range readDashboard(s.t) {
			for _, target := range p.Targets {
				queries++
				label, labelled := strings.CutPrefix(strings.TrimSuffix(target.LegendFormat, "}}"), "{{")
				samples, err := query(prometheus, variables.Replace(target.Expr))
				if err == nil && !slices.ContainsFunc(samples, func(v sample) bool {
					return string(v.Value[1]) != `"NaN"` && (!labelled || v.Metric[label] != "")
				}) {
					err = fmt.Errorf("%q has no data for %s: %s", p.Title, target.Expr, samples)
				}
				errs = errors.Join(errs, err)
			}
		}
		return errs
	})
	s.t.Logf("%d queries have data", queries)
}

// Every outage raises its alerts within three minutes, and no other page.
func TestAlerts(t *testing.T) {
	harness.Long(t)
	s := newSite(t)
	if !s.addPrometheus() {
		t.SkipNow()
	}
	s.up()
	prometheus := s.address("prometheus", "9090")
	pages := func(expr string, want ...string) error {
		samples, err := query(prometheus, expr)
		var got []string
		for _, v := range samples {
			got = append(got, v.Metric["alertname"])
		}
		if slices.Sort(got); err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("%s: got %v, want %v", expr, got, want)
		}
		return err
	}
	s.must("ctl", "backend", "replica", "auto", "be1", "--off") // a failover would end the outage before its alert
	quiet := func() error { return pages(`ALERTS{severity="page"}`) }
	for _, c := range []struct{ stop, alerts []string }{
		{[]string{"be1"}, []string{"MurderBackendDown"}},
		{[]string{"f2"}, []string{"MurderNodeDown", "MurderNodeSilent"}},
		{[]string{"c2"}, []string{"MurderNoSpareVoter", "MurderNodeDown", "MurderNodeSilent"}},
		{[]string{"c1", "c2", "c3", "f1", "f2"}, []string{"MurderAllSilent", "MurderNodeDown"}},
	} {
		var containers []string
		for _, service := range c.stop {
			containers = append(containers, s.container(service))
		}
		s.await(quiet)
		s.step(fmt.Sprintf("killing %v raises %v", c.stop, c.alerts), func() {
			began := time.Now()
			s.docker(append([]string{"kill"}, containers...)...)
			s.await(func() error {
				return pages(fmt.Sprintf(`count by (alertname) (count_over_time(ALERTS{severity="page", alertstate="firing"}[%dms]))`,
					time.Since(began).Milliseconds()), c.alerts...)
			})
		})
		s.docker(append([]string{"start"}, containers...)...)
	}
	s.step("after a restart of all nodes, mail flows and no alert is left", func() {
		s.awaitVoters(3)
		s.roundTrip("alerts")
		s.await(quiet)
	})
}
