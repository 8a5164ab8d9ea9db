package cutover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"text/template"

	"murder/cluster/admin"
)

// relayPort is where the relay on the old master's host listens.
const relayPort = "3906"

// Redirection is what sends new connections from the old master's host to the coordinators.
type Redirection struct {
	Master       string   `json:"master"`       // address of the old master's host
	Port         string   `json:"port"`         // where it listens
	Coordinators []string `json:"coordinators"` // their MUPDATE servers, host:port
	Addresses    []string `json:"addresses"`    // from where they connect to the old master
	Relay        string   `json:"relay"`        // a configuration of haproxy
	Rules        string   `json:"rules"`        // for nft -f
	Back         []string `json:"back"`         // commands
}

// Redirect generates the relay configuration and the packet rules. It applies nothing.
func Redirect(ctx context.Context, master string, nodes []admin.NodeStatus) (r Redirection, err error) {
	host, port, err := net.SplitHostPort(master)
	if err != nil {
		host, port = master, "3905"
	}
	resolve := func(host string) ([]string, error) {
		ips, err := net.DefaultResolver.LookupHost(ctx, host)
		return slices.DeleteFunc(ips, func(ip string) bool { return strings.Contains(ip, ":") }), err
	}
	ips, err := resolve(host)
	if err != nil || len(ips) == 0 {
		return r, fmt.Errorf("the old master %s has no IPv4 address, and the rules need one: %w", host, err)
	}
	r.Master, r.Port = ips[0], port
	for _, n := range nodes {
		address := n.Services["mupdate"]
		if address == "" || n.Role != "coordinator" && n.Role != "both" {
			continue
		}
		at, _, err := net.SplitHostPort(address)
		if err != nil {
			return r, err
		}
		ips, err := resolve(at)
		if err != nil {
			return r, err
		}
		r.Coordinators = append(r.Coordinators, address)
		r.Addresses = append(r.Addresses, ips...)
	}
	if len(r.Coordinators) == 0 || len(r.Addresses) == 0 {
		return r, errors.New("no coordinator offers MUPDATE at an IPv4 address")
	}
	for _, part := range []struct {
		of *template.Template
		to *string
	}{{redirectRelay, &r.Relay}, {redirectRules, &r.Rules}} {
		var b strings.Builder
		if err := part.of.Execute(&b, r); err != nil {
			return r, err
		}
		*part.to = b.String()
	}
	r.Back = []string{"nft insert rule ip murder in tcp dport " + port + " return", "nft delete table ip murder"}
	return r, nil
}

// A health check without a PROXY header would be refused, and logged.
var redirectRelay = template.Must(template.New("").Parse(`defaults
    mode tcp
    timeout connect 3s
    timeout client 3h
    timeout server 3h

listen mupdate
    bind :` + relayPort + `
{{- range $i, $c := .Coordinators}}
    server c{{$i}} {{$c}} send-proxy-v2 check check-send-proxy inter 1s
{{- end}}
`))

// Only the first packet of a connection may match: otherwise the streams that exist are caught, too. The coordinators
// must reach the old master itself.
var redirectRules = template.Must(template.New("").Funcs(template.FuncMap{"join": strings.Join}).Parse(`table ip murder {
    chain in {
        type nat hook prerouting priority -100;
        ip saddr != { {{join .Addresses ", "}} } tcp dport {{.Port}} tcp flags & (fin|syn|rst|ack) == syn redirect to :` + relayPort + `
    }
}
`))
