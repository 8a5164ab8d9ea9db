package capacity

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/hostcall"
)

func dir(option string, device, used, free uint64) directory {
	return directory{Option: option, Path: "/spool", Device: device, Bytes: hostcall.Usage{Used: used, Free: free}}
}

// forecast takes hourly readings, each day's growth arriving at once, and stores the history between them as a leader does.
func forecast(t *testing.T, growth []int, inodes bool) string {
	var stored []byte
	var h history
	now, used, d := time.Unix(1e9, 0), 1_000_000, dir("partition-default", 1, 0, 1000)
	for hour := 0; hour <= 24*len(growth); hour++ {
		if hour%24 == 12 {
			used += growth[hour/24]
		}
		if inodes {
			d.Inodes = hostcall.Usage{Used: uint64(used), Free: 200}
		} else {
			d.Bytes.Used = uint64(used)
		}

		h = nil
		if err := json.Unmarshal(stored, &h); err != nil && hour > 0 {
			t.Fatal(err)
		}
		h = h.with(now.Add(time.Duration(hour)*time.Hour), []directory{d})
		stored, _ = json.Marshal(h)
	}

	if len(h) > keptSamples {
		t.Errorf("%d samples are kept", len(h))
	}
	if days := h.daysLeft(d); days != nil {
		return fmt.Sprint(*days)
	}
	return "unknown"
}

func TestForecast(t *testing.T) {
	for name, c := range map[string]struct {
		growth []int
		want   string
	}{
		"too early":                 {[]int{100, 100}, "unknown"},
		"steady":                    {[]int{100, 100, 100}, "10"},
		"a weekend":                 {[]int{100, 100, 100, 100, 100, 10, 10}, "10"},
		"a move here":               {[]int{10, 10, 90000}, "100"},
		"a move over two days":      {[]int{10, 50000, 40000}, "100"},
		"a move away":               {[]int{100, 100, 100, -90000, 100, 100, 100}, "10"},
		"shrinking":                 {[]int{-5, -5, -5}, "3650"},
		"only the last week counts": {[]int{1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 50, 50, 50, 50}, "20"},
	} {
		if got := forecast(t, c.growth, false); got != c.want {
			t.Errorf("%s: got %s days, want %s", name, got, c.want)
		}
	}
	if got := forecast(t, []int{100, 100, 100}, true); got != "2" {
		t.Errorf("inodes: got %s days", got)
	}
}

func TestOldSamplesGiveNoForecast(t *testing.T) {
	now, dirs := time.Unix(1e9, 0), []directory{dir("partition-default", 1, 1, 1)}
	for _, jump := range []time.Duration{30 * day, -30 * day} { // as after a restore of the map, or a wrong clock
		var h history
		for i := range 5 {
			h = h.with(now.Add(time.Duration(i)*day), dirs)
		}
		if h = h.with(now.Add(jump), dirs); len(h) != 1 || h.daysLeft(dirs[0]) != nil {
			t.Errorf("after %v: %v", jump, h)
		}
	}
}

func TestFindings(t *testing.T) {
	lasting := func(days float64) []directory {
		d := dir("partition-default", 1, 50, 50)
		d.daysLeft = &days
		return []directory{d}
	}
	spool := func(used, free uint64) []directory { return []directory{dir("partition-default", 1, used, free)} }
	busy := func(connections, limit int) server {
		return server{maxChild: map[int]int{143: limit, 993: 1}, services: map[string]load{"imap": {connections, 143}}}
	}
	smallReplica := busy(1, 500)
	smallReplica.primary = "a"

	for name, c := range map[string]struct {
		site site
		want []string // in the only finding
	}{
		"89 %":    {site{"a": {dirs: spool(89, 11)}}, nil},
		"30 days": {site{"a": {dirs: lasting(30)}}, nil},
		"29 days": {site{"a": {dirs: lasting(29.5)}}, []string{"today a", "29 days left", "murderctl backend rebalance"}},
		"hours":   {site{"a": {dirs: lasting(0.5)}}, []string{"now a", "less than a day"}},
		"one file system": {site{"a": {dirs: append(spool(97, 3), dir("sievedir", 1, 97, 3), dir("partition-b", 2, 1, 9))}},
			[]string{"now a", "partition-default, sievedir (/spool): 97 % used", "not known yet"}},
		"a full replica":          {site{"b": {dirs: spool(90, 10), primary: "a"}}, []string{"today b", "move a user off a"}},
		"a small replica":         {site{"a": {dirs: spool(500, 500)}, "b": {dirs: spool(1, 400), primary: "a"}}, []string{"b replica-too-small"}},
		"a compressing replica":   {site{"a": {dirs: spool(500, 500)}, "b": {dirs: spool(200, 200), primary: "a", protected: true}}, nil},
		"an unmeasured replica":   {site{"a": {dirs: spool(500, 500)}, "b": {primary: "a"}}, nil},
		"79 % of maxchild":        {site{"a": busy(799, 1000)}, nil},
		"80 % of maxchild":        {site{"a": busy(800, 1000)}, []string{"a maxchild", "800 imap connections", "--maxchild auto"}},
		"at maxchild":             {site{"a": busy(1000, 1000)}, []string{"now a maxchild"}},
		"a replica's lower limit": {site{"a": busy(600, 1000), "b": smallReplica}, []string{"b maxchild", "failover of a would bring 600"}},
	} {
		list := c.site.findings()
		if len(list) != min(len(c.want), 1) {
			t.Errorf("%s: got %+v", name, list)
			continue
		}
		for _, want := range c.want {
			f := list[0]
			if got := fmt.Sprintln(f.Urgency, f.Subject, f.Verdict, f.Detail, f.Next); !strings.Contains(got, want) {
				t.Errorf("%s: %q is not in %s", name, want, got)
			}
		}
	}
}

func TestFrontendsAreSummed(t *testing.T) {
	s := site{"a": {maxChild: map[int]int{143: 10}}, "b": {fromCyrus: true}, "c": {fromCyrus: true}}
	disk := func(age time.Duration, free uint64) admin.Disk {
		return admin.Disk{FreeBytes: free, TotalBytes: 100, At: time.Now().Add(-age)}
	}
	s.addFrontends([]admin.BackendStatus{
		{Server: "a", Service: "imap", Port: 143, Connections: 3, Disk: disk(0, 1)},
		{Server: "a", Service: "imap", Connections: 4}, // 0.6.0 sends no port
		{Server: "b", Service: "imap", Disk: disk(time.Minute, 40)},
		{Server: "b", Service: "imap", Disk: disk(time.Hour, 1)},
		{Server: "c", Service: "imap", Disk: disk(day, 1)},
	})

	r := s.report()
	if fmt.Sprint(r["a"]) != "{[] [{imap 7 10}]}" || r["b"].FileSystems[0].FreeBytes != 40 || r["c"].FileSystems != nil {
		t.Errorf("got %+v", r)
	}
}

func TestReportsAreLimited(t *testing.T) {
	reported := []hostcall.Directory{{Option: "a"}, {Option: "a"}, {Option: "b\n"}, {Option: "c", Path: strings.Repeat("/", maxText+1)}}
	for i := range 2 * maxDirectories {
		reported = append(reported, hostcall.Directory{Option: fmt.Sprint(i)})
	}
	if got := directories(reported); len(got) != maxDirectories-3 || got[1].Option != "0" {
		t.Errorf("got %d directories", len(got))
	}
}

// Each round has a new site, as if the leader had changed.
func TestSettingsCarryTheState(t *testing.T) {
	m := fsm.New()
	apply := func(c fsm.Command) {
		if _, err := m.Apply(m.Index()+1, fsm.AppendBatch(nil, 0, []fsm.Envelope{{Command: c}})); err != nil {
			t.Fatal(err)
		}
	}
	round := func(n int, s site) (writes int) {
		changes := s.update(m.View(), time.Unix(1e9, 0).Add(time.Duration(n)*day))
		for _, c := range changes {
			apply(c)
		}
		return len(changes)
	}
	using := func(used uint64) site {
		d := dir("partition-default", 1, used, 100-used)
		d.NewUsers = true
		return site{"a": {dirs: []directory{d}}}
	}

	apply(fsm.SetClusterVersion{Version: fsm.Version7})
	if round(0, using(95)) > 0 {
		t.Error("settings are written before version 8")
	}
	apply(fsm.SetClusterVersion{Version: fsm.Version8})
	for n := range 3 {
		round(n, using(84+2*uint64(n)))
	}
	if NearlyFull(m.View(), "a") || round(2, using(89)) > 0 {
		t.Error("it is nearly full at 88 %, or a second reading of the day is written")
	}

	last := using(90)
	round(3, last)
	if days := last["a"].dirs[0].daysLeft; days == nil || *days != 5 || !NearlyFull(m.View(), "a") {
		t.Errorf("at 90 %%: %+v", last.findings())
	}
	if round(3, site{"a": {}}) > 0 {
		t.Error("a missed reading changes the settings")
	}
	if round(3, site{}); NearlyFull(m.View(), "a") || m.View().Setting(settingHistory+"a") != "" {
		t.Error("a removed server keeps its settings")
	}
}
