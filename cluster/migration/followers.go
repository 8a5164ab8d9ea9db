package migration

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"murder/cluster/admin"
	"murder/cluster/service"
)

// AskFollowers asks a node's process for the addresses of those who follow the map there.
var AskFollowers = service.Method[service.None, []netip.Addr]{Name: "followers", Access: service.Coordinators}

// frontends says which Cyrus frontends follow any node of this cluster.
func (m *Service) frontends(ctx context.Context, names []string) []admin.MigrationFrontend {
	following := service.Survey(ctx, m.host, AskFollowers, nil)
	silent := slices.Sorted(maps.Keys(following.Missing))
	list := make([]admin.MigrationFrontend, len(names))
	for i, name := range names {
		f := admin.MigrationFrontend{Name: name}
		addrs, err := m.addressesOf(ctx, name)
		f.Follows = slices.ContainsFunc(following.Items, func(a netip.Addr) bool { return slices.Contains(addrs, a.Unmap().WithZone("")) })
		switch {
		case f.Follows:
		case err != nil:
			f.Problem = err.Error()
		case len(silent) > 0:
			f.Problem = fmt.Sprintf("cannot list the followers of %s", strings.Join(silent, ", "))
		}
		list[i] = f
	}
	return list
}

func (m *Service) addressesOf(ctx context.Context, name string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(name); err == nil {
		return []netip.Addr{a.Unmap()}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, service.CallTimeout)
	defer cancel()
	addrs, err := m.resolve(ctx, name)
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	return addrs, err
}
