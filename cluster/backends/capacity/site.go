package capacity

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/hostcall"
	"murder/internal/mbox"
)

// allPartitions takes the place of an option in what Cyrus itself reports.
const allPartitions = "all partitions"

// site is one round's readings.
type site map[mbox.Server]server

type server struct {
	at        time.Time
	fromCyrus bool
	dirs      []directory
	maxChild  map[int]int     // by port
	services  map[string]load // by name
	primary   mbox.Server     // of a replica
	protected bool            // this replica has all acknowledged mail
}

type directory struct {
	hostcall.Directory
	daysLeft *float64 // nil if unknown
}

type load struct{ connections, port int }

// addFrontends sums the connections, and takes the latest disk space of each server without an agent.
func (s site) addFrontends(statuses []admin.BackendStatus) {
	for _, st := range statuses {
		name := mbox.Server(st.Server)
		srv, known := s[name]
		if !known {
			continue
		}

		if srv.services == nil {
			srv.services = map[string]load{}
		}
		sum := srv.services[st.Service]
		srv.services[st.Service] = load{sum.connections + st.Connections, max(sum.port, st.Port)}

		if d := st.Disk; srv.fromCyrus && d.At.After(srv.at) && time.Since(d.At) < 3*cyrusEvery && d.FreeBytes <= d.TotalBytes {
			bytes := hostcall.Usage{Used: d.TotalBytes - d.FreeBytes, Free: d.FreeBytes}
			srv.at, srv.dirs = d.At, []directory{{Option: allPartitions, NewUsers: true, Bytes: bytes}}
		}
		s[name] = srv
	}
}

// update adds the roles and the forecasts, and returns the settings that must change.
func (s site) update(v *fsm.View, now time.Time) (changes []fsm.SetSetting) {
	store := func(key, value string) {
		if v.ClusterVersion() >= fsm.Version8 && v.Setting(key) != value {
			changes = append(changes, v.ReplaceSetting(key, value))
		}
	}

	var full []mbox.Server
	for _, name := range slices.Sorted(maps.Keys(s)) {
		srv := s[name]
		srv.primary = v.Pair(name).Primary()
		protection, _ := v.Protection(srv.primary)
		srv.protected = protection.Status == fsm.ProtectionIn
		s[name] = srv
		if len(srv.dirs) == 0 { // what was last known still applies
			if NearlyFull(v, name) {
				full = append(full, name)
			}
			continue
		}

		var h history
		_ = json.Unmarshal([]byte(v.Setting(settingHistory+string(name))), &h) // it is absent at first
		h = h.with(now, srv.dirs)
		text, _ := json.Marshal(h) // it has only numbers and strings
		store(settingHistory+string(name), string(text))
		for i, d := range srv.dirs {
			srv.dirs[i].daysLeft = h.daysLeft(d)
			if d.NewUsers && d.nearlyFull() {
				full = append(full, name, srv.primary)
			}
		}
	}

	store(settingFull, fsm.JoinServers(full))
	for setting := range v.Settings {
		name, isHistory := strings.CutPrefix(setting.Key, settingHistory)
		if _, known := s[mbox.Server(name)]; isHistory && !known {
			store(setting.Key, "")
		}
	}
	return changes
}

// processes returns a server's services that have a limit. A replica must carry its backend's connections after a failover.
func (s site) processes(name mbox.Server) (list []admin.Processes) {
	srv := s[name]
	for _, service := range slices.Sorted(maps.Keys(srv.services)) {
		own := srv.services[service]
		if limit := srv.maxChild[own.port]; limit > 0 {
			list = append(list, admin.Processes{Service: service, Limit: limit, Needed: max(own.connections, s[srv.primary].services[service].connections)})
		}
	}
	return list
}

// spool sums the file systems of the partitions, as Cyrus does.
func (srv server) spool() (sum hostcall.Usage) {
	counted := map[uint64]bool{}
	for _, d := range srv.dirs {
		if (d.Option == allPartitions || strings.HasPrefix(d.Option, "partition-")) && !counted[d.Device] {
			counted[d.Device], sum = true, hostcall.Usage{Used: sum.Used + d.Bytes.Used, Free: sum.Free + d.Bytes.Free}
		}
	}
	return sum
}

// tooSmall is false for a replica that has all mail: it compresses, or the backend's disks also hold something else.
func (s site) tooSmall(name mbox.Server) bool {
	srv := s[name]
	size := total(srv.spool())
	return !srv.protected && size > 0 && s[srv.primary].spool().Used > size
}

func (s site) report() map[mbox.Server]admin.Capacity {
	all := map[mbox.Server]admin.Capacity{}
	for name, srv := range s {
		c := admin.Capacity{Processes: s.processes(name)}
		for _, group := range srv.fileSystems() {
			c.FileSystems = append(c.FileSystems, describe(group, srv.at))
		}
		all[name] = c
	}
	return all
}
