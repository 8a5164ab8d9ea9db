package socketmap

import (
	"cmp"
	"context"
	"net"
	"strconv"

	"murder/internal/backend"
	"murder/internal/locate"
	"murder/internal/mbox"
	"murder/lmtp"
)

// kind is how a question is answered.
type kind uint8

const (
	found     kind = iota
	notFound       // certainly
	temporary      // ask again
	malformed      // there is no such map
)

// answer is what a question got: the value, or a reason.
type answer struct {
	kind kind
	text string
}

var (
	absent = answer{notFound, ""}
	noMap  = answer{malformed, "no such map; to check recipients, use the map name mailbox"}

	disputed = answer{temporary, "namespace settings differ between nodes"}
)

// unknown answers for a recipient or folder that is not in the map.
func (s *Server) unknown() answer {
	if s.cfg.DeferUnknown {
		return answer{temporary, "not in the mailbox directory, which is being filled"}
	}
	return absent
}

// ask looks a key up in one of the maps.
func (s *Server) ask(ctx context.Context, table, key string) answer {
	switch table {
	case "mailbox", "mailbox-strict", "transport", "backend":
	case "sasl-access":
		return s.sender(ctx, key)
	case "smmapd", "cyrus":
		// Cyrus: smmapd ignores the map's name. Its manual uses these for Postfix and Sendmail (setup-postfix.rst, setup-sendmail.rst).
		table = "mailbox"
	case "transport-proxy":
		if s.cfg.ProxyTransport == "" {
			return answer{malformed, "no such map: socketmap.proxy_transport is not set"}
		}
	default:
		return noMap
	}

	s.cfg.Domains.note(table, key)
	address, err := lmtp.ParseAddress(key)
	if err != nil || s.cfg.Domains.excludes(table, address) {
		return absent
	}
	unlisted := s.cfg.Domains.unlisted(table, address, s.cfg.Namespace.DefaultDomain)
	if unlisted && address.Domain() != "" && !s.cfg.Namespace.Virtual {
		return absent
	}
	route := s.resolve(ctx, table, address)
	if unlisted && (route.Status == lmtp.Unknown && address.Domain() != "" || route.Instead && !route.Shared) {
		return absent
	}
	a := s.answerFor(ctx, table, key, address, route)
	s.record(table, address, &route, a)
	return a
}

// resolve waits for a failover only if the answer depends on it. Postfix's queue manager resolves one recipient at a time
// (qmgr_message.c, qmgr_message_resolve), so a slow transport query delays the mail of all backends.
func (s *Server) resolve(ctx context.Context, table string, address lmtp.Address) lmtp.Route {
	if table == "mailbox" || isTransport(table) {
		return s.cfg.Resolver.ResolveForQueue(ctx, address)
	}
	return s.cfg.Resolver.Resolve(ctx, address, "")
}

// answerFor answers for an address of this site.
func (s *Server) answerFor(ctx context.Context, table, key string, address lmtp.Address, route lmtp.Route) answer {
	if s.cfg.Domains.excludesFallback(address, route) {
		return s.unknown()
	}

	if table == "transport" && (route.Status == lmtp.Found || route.Status == lmtp.Moving) && s.cfg.Resolver.InMove(route.Name) {
		// An MTA keeps the answer for queued mail, and after the move the source would reject that with 550.
		return s.viaFrontend("mailbox is being moved")
	}
	if table == "transport" && route.Switching {
		return s.viaFrontend("backend is failing over")
	}
	switch route.Status {
	case lmtp.Found:
	case lmtp.Unknown:
		return s.unknown()
	case lmtp.NoPost:
		return absent
	case lmtp.Moving:
		// The recipient exists, and where mail goes will be known soon.
		if table == "transport" || table == "backend" || table == "mailbox-strict" {
			return answer{temporary, "mailbox is being moved or created"}
		}
	case lmtp.Disputed:
		return disputed
	case lmtp.Loop:
		return answer{temporary, "mailbox is recorded on this frontend itself"}
	default:
		return answer{temporary, "mailbox directory unavailable"}
	}
	return s.value(ctx, table, key, address, route)
}

// viaFrontend answers the transport map for mail that must not go directly to its backend.
func (s *Server) viaFrontend(why string) answer {
	if via := cmp.Or(s.cfg.ProxyTransport, s.cfg.OwnTransport); via != "" {
		return answer{found, via}
	}
	return answer{temporary, why + ", and socketmap.proxy_transport is not set"}
}

// value answers for a recipient that exists.
func (s *Server) value(ctx context.Context, table, key string, address lmtp.Address, route lmtp.Route) answer {
	switch table {
	case "mailbox-strict":
		if s.cfg.Resolver.Folder(route.Folder) != locate.Found && !route.Fresh {
			if route = s.cfg.Resolver.ResolveFresh(ctx, address, ""); !route.Fresh {
				return answer{temporary, "mailbox directory unavailable"}
			}
		}
		switch s.cfg.Resolver.Folder(route.Folder) {
		case locate.Found:
		case locate.NotFound:
			if s.cfg.Resolver.Contradicted() {
				return disputed
			}
			return s.unknown()
		case locate.Creating, locate.Moving:
			return answer{temporary, "mailbox is being moved or created"}
		default:
			return answer{temporary, "mailbox directory unavailable"}
		}
	case "transport":
		if route.Server == "" {
			return answer{temporary, "mailbox has no server"}
		}
		if s.cfg.unknownServer(route.Server) {
			return answer{temporary, "mailbox is on an unknown server"}
		}
		if s.cfg.Synchronous != nil && s.cfg.Synchronous(route.Server) {
			return s.viaFrontend("backend replicates synchronously")
		}
		host, port := s.cfg.lmtpAddress(route.Server)
		return answer{found, "lmtp:inet:[" + host + "]:" + strconv.Itoa(port)}
	case "transport-proxy":
		return answer{found, s.cfg.ProxyTransport}
	case "backend":
		if route.Server == "" {
			return answer{temporary, "mailbox has no server"}
		}
		if s.cfg.unknownServer(route.Server) {
			return answer{temporary, "mailbox is on an unknown server"}
		}
		return answer{found, string(route.Server)}
	}
	return answer{found, key}
}

// unknownServer reports whether the MTA must not send a server its mail, and perhaps its LMTP password.
func (c *Config) unknownServer(server mbox.Server) bool {
	return c.Backends != nil && c.Backends.Settings(server).Unknown
}

// lmtpAddress is where a server takes mail.
func (c *Config) lmtpAddress(server mbox.Server) (host string, port int) {
	port = 2003
	host = string(server)
	if c.Backends != nil {
		set := c.Backends.Settings(server)
		host = set.Host
		if p := set.Ports[backend.LMTP]; p != 0 {
			port = p
		}
	} else if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return host, port
}
