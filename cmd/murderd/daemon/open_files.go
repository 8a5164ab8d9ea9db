package daemon

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/internal/config"
	"murder/internal/csync"
	"murder/internal/openfiles"
)

const (
	// fewFiles is Linux's default hard limit. It is enough for a test setup, and may be for a small site.
	fewFiles = 4096
	// refusalReported is for how long doctor reports that a client was refused.
	refusalReported = 10 * time.Minute
)

// fileDemands returns what the clients of the configured protocols may need.
func fileDemands(c *config.Config) []openfiles.Demand {
	def := config.Default(c.Node.Role) // the servers take 0 for the default
	return slices.DeleteFunc([]openfiles.Demand{
		{Protocol: "mupdate", Clients: cmp.Or(c.MUPDATE.MaxConnections, def.MUPDATE.MaxConnections), Files: 1, Essential: true},
		{Protocol: "replication", Clients: cmp.Or(c.Replication.MaxConnections, def.Replication.MaxConnections), Files: 2, Essential: true},
		{Protocol: "imap", Clients: cmp.Or(c.IMAP.MaxConnections, def.IMAP.MaxConnections), Files: 2},
		{Protocol: "pop3", Clients: cmp.Or(c.POP3.MaxConnections, def.POP3.MaxConnections), Files: 2},
		{Protocol: "sieve", Clients: cmp.Or(c.Sieve.MaxConnections, def.Sieve.MaxConnections), Files: 2},
		{Protocol: "nntp", Clients: cmp.Or(c.NNTP.MaxConnections, def.NNTP.MaxConnections), Files: 2},
		{Protocol: "http", Clients: cmp.Or(c.HTTP.MaxConnections, def.HTTP.MaxConnections), Files: 2},
		{Protocol: "lmtp", Clients: cmp.Or(c.LMTP.MaxConnections, def.LMTP.MaxConnections), Files: 3, Essential: true}, // with a spool file
		{Protocol: "socketmap", Clients: cmp.Or(c.Socketmap.MaxConnections, def.Socketmap.MaxConnections), Files: 1, Essential: true},
		{Protocol: "smtp_auth", Clients: c.SMTPAuth.MaxConnections, Files: 1},
	}, func(d openfiles.Demand) bool { return !c.Listens(d.Protocol) })
}

// busyResponses are the temporary errors for a client that has just connected.
var busyResponses = map[string]string{
	"mupdate":     "* BYE \"Server Unable\"\r\n", // as at mupdate.max_connections
	"replication": csync.Busy,
	"imap":        "* BYE [UNAVAILABLE] Too many connections, try again later\r\n", // RFC 5530 section 3
	"pop3":        "-ERR [SYS/TEMP] Too many connections, try again later\r\n",     // RFC 3206 section 4
	"sieve":       "BYE (TRYLATER) \"Too many connections\"\r\n",                   // RFC 5804 section 1.3
	"nntp":        "400 Too many connections\r\n",                                  // RFC 3977 section 5.1.1
	"http":        "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 5\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
	"lmtp":        "421 4.3.2 Too many connections, try again later\r\n",
	"socketmap":   "25:TEMP too many connections,", // Postfix: socketmap_table(5)
}

// busyResponse returns the temporary error for a configured address.
func busyResponse(c *config.Config, protocol, addr string) string {
	switch {
	case slices.ContainsFunc(c.Listeners(), func(l config.Listener) bool { return l.TLS && slices.Contains(*l.Addrs, addr) }):
		return "" // as at max_connections: a handshake would hold the descriptor
	case protocol == "socketmap" && !slices.Contains(c.Socketmap.Listen, addr):
		return "400 too%20many%20connections\n" // Postfix: tcp_table(5)
	}
	return busyResponses[protocol]
}

// fitConnections lowers the connection limit of a port for operators, whose descriptors come from the node's own reserve.
func fitConnections(limit int) int { return min(limit, max(4, openfiles.Limit()/32)) }

const lowLimitAdvice = admin.RaiseOpenFiles + ", or lower max_connections"

// checkFileLimit returns an error if clients would be refused before the configured connection limits are reached.
func checkFileLimit(c *config.Config, limit int) error {
	demands := fileDemands(c)
	needed := openfiles.Needed(demands)
	if limit >= needed || c.Node.Development && limit >= fewFiles {
		return nil
	}
	uses := []string{"the node itself"}
	for _, d := range demands {
		uses = append(uses, fmt.Sprintf("%s.max_connections = %d", d.Protocol, d.Clients))
	}
	return fmt.Errorf("the limit on open files is %d, but %d are needed for %s", limit, needed, strings.Join(uses, ", "))
}

// openFilesNotes is for config check. Under systemd the daemon gets the limit of its unit, not that of this shell.
func openFilesNotes(c *config.Config) []error {
	limit, source := openfiles.Limit(), "this shell"
	if unit := readUnit(unitDirs); (unit.user != "" || unit.openFiles != "") && exists("/run/systemd/system") { // sd_booted(3)
		limit, source = hardLimit(unit.openFiles), unitName
	}
	if err := checkFileLimit(c, limit); err != nil {
		return []error{fmt.Errorf("in %s, %w: %s", source, err, lowLimitAdvice)}
	}
	return nil
}

// hardLimit parses LimitNOFILE=, which is one value or soft:hard (systemd.exec(5)).
func hardLimit(value string) int {
	if n, err := strconv.Atoi(value[strings.LastIndexByte(value, ':')+1:]); err == nil {
		return n
	}
	return openfiles.Unlimited // "infinity", or systemd's default
}

// guardFiles prepares the budget of the listeners.
func (d *daemon) guardFiles() {
	d.files = openfiles.NewGuard(fileDemands(d.cfg), d.log, d.reg)
	if err := checkFileLimit(d.cfg, openfiles.Limit()); err != nil {
		d.log.Warn("the limit on open files is too low for the connection limits", "err", err, "hint", lowLimitAdvice)
	}
}

func (d *daemon) openFilesFindings() []admin.Finding {
	limit := openfiles.Limit()
	low := checkFileLimit(d.cfg, limit)
	f := admin.Finding{Level: admin.LevelProblem, Kind: "open-files"}
	switch {
	case time.Since(d.files.LastRefusal()) < refusalReported:
		if low == nil {
			low = fmt.Errorf("the limit of %d open files was nearly reached", limit)
		}
		f.Urgency, f.Detail = admin.UrgencyNow, "clients were refused recently: "+low.Error()
		f.Diagnosis = admin.Diagnose("reached", "The limit on open files is too low", admin.Do(admin.RaiseOpenFiles))
	case low == nil:
		return nil
	default:
		f.Detail = low.Error()
		f.Diagnosis = admin.Diagnose("low", "The limit on open files is too low", admin.Do(lowLimitAdvice))
		if limit >= fewFiles { // most sites never come near the default connection limits
			f.Level = admin.LevelNotice
		}
	}
	return []admin.Finding{f}
}
