//go:build sim

package operations

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	metrics "github.com/hashicorp/go-metrics"

	"murder/cluster/admin"
	"murder/cmd/murderctl/commands"
	"murder/cmd/murderd/daemon"
	nodeconfig "murder/internal/config"
	"murder/internal/obs"
	"murder/test/kit/safety"
	"murder/test/kit/simnet"
)

// simCluster runs the real daemons in this process, each on the host that has its ID as the name.
type simCluster struct {
	network *simnet.Network
	root    string
	ids     []string
	nodes   map[string]*simNode
	// abort ends the run from any goroutine.
	abort func(kind, detail string)
}

type simNode struct {
	config  *nodeconfig.Config
	log     logBuffer
	process *simnet.Process // nil unless it runs
	stop    context.CancelFunc
	deaths  int
}

// processStart spaces the steps of a script about as on a real site. Cyrus tells mailboxes apart by the second.
const processStart = 30 * time.Millisecond

// adminSocket is the same on every host.
const adminSocket = "/run/murder/admin.sock"

var simPorts = map[string]string{"cluster": "7401", "mupdate": "3905", "csync": "2005", "imap": "143", "lmtp": "2003"}

// logBuffer is a node's standard error.
type logBuffer struct {
	mu    sync.Mutex
	lines []string
	watch func(line []byte) // may be nil
}

func (b *logBuffer) tail(count int) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Join(b.lines[max(0, len(b.lines)-count):], "")
}

// logWriter is that of one process, which writes nothing once it is dead.
type logWriter struct {
	*logBuffer
	alive context.Context
	abort func(kind, detail string)
}

func (w logWriter) Write(line []byte) (int, error) {
	if w.alive.Err() != nil {
		return len(line), nil
	}
	if safety.RecoveredPanic.Match(line) {
		w.abort(crashed, string(line))
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, string(line))
	if w.watch != nil {
		w.watch(line)
	}
	return len(line), nil
}

func (b *logBuffer) setWatch(watch func(line []byte)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.watch = watch
}

func (c *simCluster) watchLogs(ctx context.Context, text string) <-chan string {
	found := make(chan string, 1000)
	for id, n := range c.nodes {
		n.log.setWatch(func(line []byte) {
			if bytes.Contains(line, []byte(text)) && len(found) < cap(found) {
				found <- id
			}
		})
	}
	context.AfterFunc(ctx, func() {
		for _, n := range c.nodes {
			n.log.setWatch(nil)
		}
		close(found)
	})
	return found
}

func (c *simCluster) Nodes() []string { return slices.Clone(c.ids) }

func (c *simCluster) Addr(id, service string) string { return simAddress(id) + ":" + simPorts[service] }

// add starts a node, and makes it a member.
func (c *simCluster) add(cfg *nodeconfig.Config) {
	id := cfg.Node.ID
	cfg.Node.DataDir = filepath.Join(c.root, id)
	must(os.Mkdir(cfg.Node.DataDir, 0o700))
	must(os.WriteFile(filepath.Join(cfg.Node.DataDir, admin.BallastFile), nil, 0o600)) // it would be copied at each kill
	c.ids, c.nodes[id] = append(c.ids, id), &simNode{config: cfg}
	must(c.Launch(id))

	if len(c.ids) == 1 {
		c.insist(id, "cluster", "init")
	} else {
		token := c.insist(c.ids[0], "cluster", "token", "create", "--role", cfg.Node.Role)
		c.insist(id, "cluster", "join", strings.TrimSpace(token))
	}
	must(c.awaitStart(id))
}

// insist repeats a command until it succeeds.
func (c *simCluster) insist(id string, args ...string) (out string) {
	var messages string
	if !await(finalLimit, func() (ok bool) {
		out, messages, ok = c.murderctl(context.Background(), id, args)
		return ok
	}) {
		fail(brokenTest, fmt.Sprintf("murderctl %s on %s: %s", args, id, messages))
	}
	return out
}

func (c *simCluster) murderctl(ctx context.Context, id string, args []string) (out, messages string, ok bool) {
	time.Sleep(processStart)
	process := c.network.Start(id)
	defer process.Kill()
	var stdout, stderr bytes.Buffer
	code := commands.Run(ctx, process.Network(), append([]string{"--addr", adminSocket}, args...), strings.NewReader(""), &stdout, &stderr)
	return stdout.String(), stderr.String(), code == 0
}

func (c *simCluster) Launch(id string) error {
	n := c.nodes[id]
	var text bytes.Buffer
	if err := n.config.Dump(&text, true, true); err != nil {
		return err
	}
	file := n.config.Node.DataDir + ".toml"
	if err := os.WriteFile(file, text.Bytes(), 0o600); err != nil {
		return err
	}

	alive, stop := context.WithCancel(context.Background())
	n.process, n.stop = c.network.Start(id), stop
	ended := func(why string) {
		if alive.Err() == nil {
			c.abort(crashed, fmt.Sprintf("%s: %s\n%s", id, why, n.log.tail(20)))
		}
	}
	process := daemon.Process{Network: n.process.Network(), Stderr: obs.NewLogWriter(logWriter{&n.log, alive, c.abort}),
		Exit: func(code int) {
			ended(fmt.Sprint("exit code ", code))
			select {}
		}}
	go func() { ended(fmt.Sprint(daemon.Serve(alive, file, process))) }()
	time.AfterFunc(time.Second, discardRaftMetrics)
	return nil
}

// discardRaftMetrics saves a fifth of a run. The library has one sink for the process, so each node would count all nodes' events.
func discardRaftMetrics() {
	_, _ = metrics.NewGlobal(&metrics.Config{}, &metrics.BlackholeSink{}) // it cannot fail
}

// Kill keeps the node's files as they are at this instant. Its goroutines cannot be killed, so they stop in their own time,
// without a network, and in a directory that nobody reads again.
func (c *simCluster) Kill(id string) error {
	n := c.nodes[id]
	if n.process == nil {
		return fmt.Errorf("%s does not run", id)
	}

	synctest.Wait() // so that no file is half written
	n.deaths++
	next := filepath.Join(c.root, fmt.Sprint(id, "-", n.deaths))
	err := copyDir(n.config.Node.DataDir, next)
	n.config.Node.DataDir = next

	n.stop()
	n.process.Kill()
	n.process = nil
	return err
}

// copyDir keeps the permissions, which a node checks.
func copyDir(from, to string) error {
	return filepath.Walk(from, func(path string, info os.FileInfo, err error) error {
		if err != nil {
			return err
		}
		target := to + strings.TrimPrefix(path, from)
		if info.IsDir() {
			return os.Mkdir(target, info.Mode().Perm())
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, data, info.Mode().Perm())
	})
}

func (c *simCluster) AwaitReady(ctx context.Context, id string) error {
	for {
		_, messages, ok := c.murderctl(ctx, id, []string{"wait", "--for", "ready"})
		switch {
		case ok:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("%s is not ready: %s", id, messages)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func (c *simCluster) awaitStart(id string) error {
	ctx, cancel := context.WithTimeout(context.Background(), resumeLimit)
	defer cancel()
	return c.AwaitReady(ctx, id)
}

func (c *simCluster) Start(id string) error {
	if err := c.Launch(id); err != nil {
		return err
	}
	return c.awaitStart(id)
}

func (c *simCluster) Pause(id string) error {
	c.nodes[id].process.Pause()
	return nil
}

func (c *simCluster) Resume(id string) error {
	c.nodes[id].process.Resume()
	return nil
}
