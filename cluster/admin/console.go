package admin

import (
	"strings"
	"time"
)

// ConsoleLinkRequest asks for a login link to a node's web console.
type ConsoleLinkRequest struct {
	By string `json:"by,omitempty"` // who, for the log and the events
}

// ConsoleLink logs in one browser, once. It is a secret.
type ConsoleLink struct {
	URL     string    `json:"url"`
	Expires time.Time `json:"expires"`
	// Tunnel is the command that makes a console on loopback reachable from another host.
	Tunnel string `json:"tunnel,omitempty"`
}

// CreateConsoleLink is served by the daemon.
var CreateConsoleLink = Endpoint[ConsoleLinkRequest, ConsoleLink]{Method: "POST", Path: "/v1/console/links", Subject: "a console link", Event: "created", Access: AccessAdmin,
	Summary: "Create a link that logs in one browser to this node's [console](../guides/console.md), within 60 seconds."}

// BriefError reduces a connection error to the address and the system's own words, and a refused login to the backend's.
func BriefError(err string) string {
	if _, cause, ok := strings.Cut(err, "dial tcp "); ok {
		return strings.TrimSuffix(strings.Replace(cause, "connect: ", "", 1), ")")
	}
	if _, cause, ok := strings.Cut(err, "refuses our login: backend is not available: "); ok {
		return cause
	}
	return err
}
