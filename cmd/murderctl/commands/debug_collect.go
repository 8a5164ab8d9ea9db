package commands

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"murder/cluster/admin"
	"murder/internal/redact"
)

const missingFile = "missing.txt"

// clusterFiles are the routes that describe the whole cluster, by file name.
var clusterFiles = map[string]admin.Endpoint[admin.None, json.RawMessage]{
	"status.json":   admin.GetStatus.Undecoded(),
	"findings.json": admin.ListFindings.Undecoded(),
	"backends.json": admin.ListBackends.Undecoded(),
	"events.json":   manyEvents,
	// Changes of mailboxes soon push everything else out of the first list.
	"events-node.json":    manyEvents.With("kind", admin.EventNode),
	"events-backend.json": manyEvents.With("kind", admin.EventBackend),
	"events-admin.json":   manyEvents.With("kind", admin.EventAdmin),
}

var manyEvents = admin.ListEvents.With("limit", "1000").Undecoded()

// diagnostics collects the files of murderctl debug.
type diagnostics struct {
	client     *admin.Client
	timeout    time.Duration // of each request
	cpuSeconds int

	mu      sync.Mutex
	files   map[string][]byte
	missing map[string]string // reasons, by file or directory
}

// collect fails only if it is interrupted, or gets nothing at all.
func (d *diagnostics) collect(ctx context.Context) error {
	var wg sync.WaitGroup
	for name, endpoint := range clusterFiles {
		wg.Go(func() {
			data, err := getWithin(ctx, d.client, endpoint, d.timeout)
			d.add(name, redact.Text(data), err)
		})
	}

	index, err := getWithin(ctx, d.client, admin.ListDebugFiles, d.timeout)
	if err != nil {
		d.add("nodes", nil, fmt.Errorf("%w; this needs the admin socket", err))
	}
	for node, why := range index.Missing {
		d.add("nodes/"+node, nil, errors.New(why))
	}
	for _, node := range index.Nodes {
		wg.Go(func() { d.collectNode(ctx, node, index.Files) })
	}
	wg.Wait()

	if len(d.files) == 0 && err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(d.missing)) {
		d.files[missingFile] = fmt.Appendf(d.files[missingFile], "skipped %s: %s\n", name, d.missing[name])
	}
	return ctx.Err()
}

// collectNode stops at the first request that fails, so a hung node costs only one timeout.
func (d *diagnostics) collectNode(ctx context.Context, node string, names []string) {
	for _, name := range names {
		path := url.PathEscape(node) + "/" + url.PathEscape(name)
		file, err := getWithin(ctx, d.client, admin.GetDebugFile.At(node).At(name).With("seconds", strconv.Itoa(d.cpuSeconds)),
			d.timeout+time.Duration(d.cpuSeconds)*time.Second)
		if err != nil {
			d.add("nodes/"+node, nil, err)
			return
		}

		if file.Error != "" {
			err = errors.New(file.Error)
		}
		d.add("nodes/"+path, file.Data, err)
	}
}

func (d *diagnostics) add(name string, data []byte, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		d.missing[name] = "no response within --timeout"
	case err != nil:
		d.missing[name] = string(redact.Text([]byte(err.Error())))
	default:
		d.files[name] = data
	}
}

func getWithin[T any](ctx context.Context, client *admin.Client, e admin.Endpoint[admin.None, T], limit time.Duration) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return e.Do(ctx, client)
}
