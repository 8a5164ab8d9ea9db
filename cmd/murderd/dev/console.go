package dev

import (
	"context"
	"net"
	"slices"
	"strconv"

	"murder/cluster/admin"
	"murder/internal/config"
)

// avoidTables moves the console to the next port if --set has given its address to a lookup table. The Exim example
// uses that port, and is older than the console.
func avoidTables(c *config.Config) {
	for _, table := range c.Socketmap.Tables {
		if len(c.Console.Listen) == 1 && slices.Contains(table.Listen, c.Console.Listen[0]) {
			host, _, _ := net.SplitHostPort(c.Console.Listen[0])
			c.Console.Listen[0] = net.JoinHostPort(host, strconv.Itoa(portOf(c.Console.Listen[0])+1))
		}
	}
}

// printConsoleLink prints a login link for the console of the first node, if it has one.
func (r *runner) printConsoleLink(ctx context.Context) {
	first := r.plan.nodes[0]
	client, err := r.client(first)
	if err != nil || first.addr["console"] == "" {
		return
	}
	defer client.Close()
	if link, err := admin.CreateConsoleLink.Call(ctx, client, admin.ConsoleLinkRequest{By: "dev"}); err == nil {
		r.print("Web console: %s", link.URL)
	}
	r.print("A login link works once, within 60 seconds. For a new one: murderctl --addr %s console", first.socket)
}
