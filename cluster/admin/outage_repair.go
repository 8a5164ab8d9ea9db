package admin

import (
	"slices"
	"strings"
)

// repairStep is empty if only a check can tell what is wrong.
func (b Backend) repairStep(h *BackendHealth) Step {
	var hints []string
	for _, s := range h.Services {
		if hint := s.Failure.Hint; hint != "" && !slices.Contains(hints, hint) {
			hints = append(hints, hint)
		}
	}

	switch worst, failure := h.Worst, h.Worst.Failure; {
	case failure.Verdict == VerdictSlow:
		return Do(slowAdvice).On(b.Server)
	case !worst.Out() && failure.State != BackendDown: // changing the backend would lock the other frontends out
		return Do("other frontends can use it: compare their [backends] settings and password with those of " + Few(worst.Failing))
	case len(hints) > 0:
		return Do(strings.Join(hints, "; also "))
	case failure.State == BackendRefused:
		return Do("check the password, and proxyservers and lmtp_admins in its imapd.conf")
	case failure.State != BackendDown:
		return Step{}
	}
	return b.reconnectStep(h)
}

// reconnectStep has a step for each result of backend.Cause. Frontends report only its text.
func (b Backend) reconnectStep(h *BackendHealth) Step {
	worst := h.Worst
	cause := func(texts ...string) bool {
		return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(h.Cause, text) })
	}

	switch {
	case cause("is not in the DNS", "this frontend itself"):
		return Do("correct the DNS record of its host name, or set its address").Run(Suggest("backend set", b.Server, "--host", "ADDRESS"))
	case cause("DNS lookup"):
		return Do("check the name servers in /etc/resolv.conf").On(worst.Failure.Node)
	case cause("cannot assign requested address"):
		return Do("check for free local ports (net.ipv4.ip_local_port_range), and for an address of the backend's IP version").On(worst.Failure.Node)
	case cause("permission denied", "operation not permitted"):
		return Do("check whether a firewall or SELinux blocks murderd's connections").On(worst.Failure.Node)
	case cause("not responding") && b.failsAlone(worst.Failure):
		return Do("check whether " + worst.Name + " has reached its maxchild in the backend's cyrus.conf, and the network to the backend")
	case !worst.Out():
		return Do("check the network between the backend and those frontends")
	case cause("not responding"):
		return Do("check that its host is up, that Cyrus is not overloaded or hung, and that no firewall drops the connections")
	case cause("no route to host", "network is", "host is down"):
		return Do("check that its host is up, and the route and the firewalls on the way to it")
	case cause("connection refused") && !b.failsAlone(worst.Failure):
		return Do("check that Cyrus is running").On(b.Server).Run("systemctl status cyrus-imapd")
	}
	return Do("read in Cyrus's log why " + worst.Name + " fails").On(b.Server).Run("journalctl -u cyrus-imapd -n 100")
}
