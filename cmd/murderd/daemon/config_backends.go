package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"murder/cluster/admin"
	"murder/fsm"
	"murder/internal/backend"
	"murder/internal/backendcheck"
	"murder/internal/config"
	"murder/internal/mbox"
	"murder/internal/tlsconf"
)

const (
	backendChecksAtOnce = 16
	registryTimeout     = 2 * time.Minute
)

// checkBackends names the backends whose certificates an earlier release accepts and this one refuses. Unless asked, it
// connects to them only until the upgrade is finalized. warned means that it has printed a warning.
func checkBackends(ctx context.Context, c *config.Config, asked bool, w io.Writer) (warned bool, err error) {
	if !c.Serves() && (!c.Votes() || c.Move.Authname == "") {
		return false, nil
	}
	names, registry, err := runningBackends(ctx, c.Admin.Socket, asked)
	stopped := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
	if err != nil && (asked || !stopped) {
		fmt.Fprintf(w, "the backends' certificates were not checked, because that needs a running murderd: %v\n", err)
		warned = true
	}

	targets, err := backendTargets(c, names, registry)
	if err != nil {
		return false, err
	}
	results := make([][]backendcheck.Result, len(targets))
	var wg sync.WaitGroup
	slots := make(chan struct{}, backendChecksAtOnce)
	for i, target := range targets {
		slots <- struct{}{}
		wg.Go(func() {
			results[i] = checkBackend(ctx, c, target)
			<-slots
		})
	}
	wg.Wait()

	refused := map[string]bool{}
	for i, list := range results {
		name := admin.ShellWord(targets[i].Server)
		for _, r := range list {
			fmt.Fprintf(w, "backend %s: %s\n", name, r.Detail)
			warned = true
			if r.Status == backendcheck.Problem {
				refused[name] = true
			}
		}
	}
	if len(refused) > 0 {
		return true, fmt.Errorf("this release refuses the certificates of %s: fix that before you restart murderd",
			strings.Join(slices.Sorted(maps.Keys(refused)), ", "))
	}
	return warned, nil
}

func localStatus(ctx context.Context, socket string) (admin.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	client, err := admin.NewClient("unix:"+socket, nil)
	if err != nil {
		return admin.Status{}, err
	}
	defer client.Close()
	return client.Status(ctx)
}

// runningBackends queries this host's murderd, which may be of any release. It returns no names if no check is due.
func runningBackends(ctx context.Context, socket string, asked bool) (names []mbox.Server, registry *fsm.View, err error) {
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	client, err := admin.NewClient("unix:"+socket, nil)
	if err != nil {
		return nil, nil, err
	}
	defer client.Close()

	status, err := localStatus(ctx, socket)
	if err != nil || status.ClusterID == "" || status.Version >= fsm.Version8 && !asked {
		return nil, nil, err
	}
	list, err := admin.ListBackends.Do(ctx, client)
	if err != nil {
		return nil, nil, err
	}
	for _, b := range list.Backends {
		if !b.Unknown {
			names = append(names, mbox.Server(b.Server))
		}
	}
	if !slices.ContainsFunc(list.Backends, func(b admin.Backend) bool { return b.Registered }) {
		return names, fsm.New().View(), nil
	}

	// Earlier releases show the registered certificates nowhere else.
	var backup bytes.Buffer
	if err := client.Backup(ctx, &backup); err != nil {
		return nil, nil, err
	}
	if registry, err = fsm.ReadBackendRegistry(&backup); err != nil {
		return nil, nil, err
	}
	return names, registry, nil
}

// backendTargets returns the settings with which this node would connect after a restart.
func backendTargets(c *config.Config, names []mbox.Server, registry *fsm.View) (targets []backendcheck.Target, err error) {
	resolve := func(name mbox.Server) (backend.Settings, error) { return addressOf(c, registry, name) }
	if c.Serves() { // a backend may demand the frontends' client certificate
		local, err := backendSettings(&c.Backends, new(tlsconf.Inventory))
		if err != nil {
			return nil, err
		}
		resolve = func(name mbox.Server) (backend.Settings, error) { return local.Resolve(registry, name), nil }
	}

	for _, name := range names {
		settings, err := resolve(name)
		if err != nil {
			return nil, err
		}
		settings.Fenced = false // it needs its certificate to return
		targets = append(targets, backendcheck.Target{Server: name, Settings: settings})
	}
	return targets, nil
}

// checkBackend returns what is worth reporting. Cyrus can have another certificate for each service.
func checkBackend(ctx context.Context, c *config.Config, target backendcheck.Target) (list []backendcheck.Result) {
	services := []backend.Service{backend.IMAP}
	for _, svc := range []backend.Service{backend.LMTP, backend.POP3, backend.Sieve, backend.NNTP, backend.HTTP} {
		if c.Serves() && c.Listens(svc.String()) {
			services = append(services, svc)
		}
	}
	results := make([]backendcheck.Result, len(services))
	var wg sync.WaitGroup
	for i, svc := range services {
		wg.Go(func() { results[i] = target.Upgrade(ctx, svc, admin.ShellWord(target.Server)) })
	}
	wg.Wait()

	for i, r := range results {
		absent := r.Status == backendcheck.Skipped && services[i] != backend.IMAP && services[i] != backend.LMTP
		if r.Status == backendcheck.Skipped {
			r.Detail = services[i].String() + ": " + r.Detail
		}
		repeated := slices.ContainsFunc(list, func(other backendcheck.Result) bool { return other.Detail == r.Detail })
		if r.Status != backendcheck.OK && !absent && !repeated {
			list = append(list, r)
		}
	}
	return list
}
