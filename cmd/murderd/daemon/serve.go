package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	stdlog "log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"murder/cluster"
	"murder/cluster/admin"
	"murder/cluster/backends"
	"murder/cluster/backends/capacity"
	"murder/cluster/backends/checkup"
	"murder/cluster/backends/delegate"
	"murder/cluster/backends/enroll"
	"murder/cluster/backup"
	"murder/cluster/backup/mailbackup"
	"murder/cluster/backup/mailrestore"
	"murder/cluster/mailboxes/provision"
	"murder/cluster/mailboxes/reconcile"
	"murder/cluster/mailboxes/undelete"
	"murder/cluster/members/isolation"
	"murder/cluster/members/removal"
	"murder/cluster/moves/drain"
	"murder/cluster/moves/move"
	"murder/cluster/operator/debug"
	"murder/cluster/operator/events"
	"murder/cluster/operator/settings"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/pairstatus"
	"murder/cluster/pairs/recovery"
	"murder/cluster/pairs/relay"
	"murder/cluster/pairs/replication"
	"murder/cluster/pairs/restored"
	"murder/cluster/pairs/supervisor"
	"murder/cluster/pairs/switchover"
	"murder/cluster/pairs/syncrep"
	clusterservice "murder/cluster/service"
	"murder/cluster/users/sessions"
	"murder/cluster/users/userlock"
	"murder/cluster/users/userstatus"
	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/backend"
	"murder/internal/config"
	"murder/internal/config/advice"
	"murder/internal/lifecycle"
	"murder/internal/lifecycle/signals"
	listening "murder/internal/listen"
	"murder/internal/network"
	"murder/internal/obs"
	"murder/internal/openfiles"
	"murder/internal/textfile"
	"murder/lmtp/socketmap"
)

func newServe() *cobra.Command {
	cmd := &cobra.Command{
		Use: "serve", Short: "Run one node of a cluster", Args: cobra.NoArgs,
		Long: "Runs in the foreground. SIGHUP reloads the configuration, and SIGTERM drains the clients and stops\n" +
			"the node.",
		Example: "  murderd serve --config /etc/murder/murderd.toml",
	}
	file := configFlag(cmd)
	withParent := cmd.Flags().Bool("with-parent", false, "end when standard input closes")
	_ = cmd.Flags().MarkHidden("with-parent") // the flag exists
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		hup := signals.Keep()
		stderr := obs.NewLogWriter(os.Stderr)
		cmd.Root().SetErr(stderr) // for the final error; run flushes it
		stdlog.SetOutput(stderr)  // net/http and other libraries log there
		ctx := cmd.Context()
		if *withParent {
			var orphaned context.CancelFunc
			ctx, orphaned = context.WithCancel(ctx)
			go func() {
				_, _ = io.Copy(io.Discard, os.Stdin)
				orphaned()
			}()
		}
		go lifecycle.GiveBack(ctx)
		lifecycle.RelaxTimers()
		return Serve(ctx, *file, Process{Reload: hup, Stderr: stderr, Exit: os.Exit})
	}
	return cmd
}

// Process is what a node gets from the process that it runs in.
type Process struct {
	Network *network.Network
	Reload  <-chan os.Signal
	Stderr  *obs.LogWriter
	Exit    func(code int) // after a fatal error; it does not return
}

// daemon is everything that runs in one node.
type daemon struct {
	file  string
	cfg   *config.Config
	log   *slog.Logger
	level *slog.LevelVar
	reg   *prometheus.Registry

	network *network.Network
	exit    func(code int)

	certs    certificates
	users    *users
	node     *cluster.Node
	host     *clusterservice.Host
	admin    []*http.Server
	backends *backend.Set
	// recipients answers look-ups of addresses once delivery is open.
	recipients atomic.Pointer[http.Handler]
	domains    socketmap.Domains

	reloaded reloadState // the latest configuration; cfg is the one from the start

	reconciler reconcile.Service
	restored   restored.Service
	capacity   capacity.Service
	mover      move.Service
	planner    drain.Service
	pairs      supervisor.Supervisor
	monitor    replication.Monitor
	pairStatus pairstatus.Service
	failover   failover.Service
	recovery   recovery.Service
	enroll     enroll.Service
	switchover switchover.Service
	relay      relay.Service
	syncrep    syncrep.Service

	identities identities
	isolation  isolation.Service
	operations operations
	backups    *backup.Scheduler
	mailBackup mailbackup.Service
	restorer   mailrestore.Service
	sessions   sessions.Service
	provision  provision.Service
	undeleter  undelete.Service
	settings   settings.Service
	removal    removal.Service
	debug      debug.Service
	locks      userlock.Service
	userStatus userstatus.Service
	console    webConsole
	events     events.Service
	audit      func(admin.SiteEvent)
	checkup    checkup.Service
	delegate   delegate.Service
	autocreate func(context.Context, auth.Account) // of the running IMAP server

	services serviceList
	scope    *obs.Scope // metrics of the services
	own      ownAddresses
	accounts *listening.Accounts
	ports    listening.Ports
	files    *openfiles.Guard
	serving  atomic.Bool
	leaving  atomic.Bool // the last clients finish what they are doing
	failed   chan error  // a listener that broke
	ready    sync.Once
	turns    turns
}

// Serve is the life of a node, in the order in which its parts start.
func Serve(ctx context.Context, file string, p Process) error {
	hup, stderr := p.Reload, p.Stderr
	inherited, inheritErr := lifecycle.Inherited() // first: if the start fails, nothing may stay in systemd's store
	cfg, tolerated, err := examine(file)
	if err != nil {
		return err
	}
	log, level, err := obs.NewLogger(stderr, cfg.Log.Level, cfg.Log.Format)
	if err != nil {
		return err
	}
	d := &daemon{file: file, cfg: cfg, log: log, level: level, reg: obs.NewRegistry(version), failed: make(chan error, 1)}
	d.network, d.ports.Network = p.Network, p.Network
	d.accounts = d.localAccounts()
	d.exit = func(code int) {
		stderr.Flush()
		p.Exit(code)
	}
	d.reg.MustRegister(stderr.Dropped)
	log.Info("starting", "version", version, "node", cfg.Node.ID, "role", cfg.Node.Role)
	if inheritErr != nil {
		log.Warn("taking the listening sockets back from systemd failed", "err", inheritErr)
	}
	releasePorts := d.inheritPorts(inherited)
	defer releasePorts()
	for _, problem := range tolerated {
		log.Warn("ignoring part of the configuration", "err", problem)
	}
	for _, note := range advice.SecretNotes(cfg) {
		log.Warn("a password file looks wrong", "err", note)
	}
	for _, note := range advice.BootstrapNotes(cfg) {
		log.Warn("frontends and agents should have their own bootstrap secret", "err", note)
	}
	if limit := lifecycle.LimitMemory(); limit > 0 {
		log.Info("memory is limited by the control group", "limit_mib", limit>>20)
	}
	d.guardFiles()

	// What may be wrong on this machine is found before anything is joined or bound.
	if err := d.openSecrets(); err != nil {
		return err
	}
	if err := d.openConsoleLogins(); err != nil {
		return err
	}

	// The node takes up its membership. Without one it waits for an operator, who comes through the
	// admin API.
	if err := d.openNode(); err != nil {
		return err
	}
	defer d.shutdown()
	d.identities.state, d.identities.registry, d.identities.proxy = d.node.State, d.node.Backends(), cfg.MUPDATE.AllowProxy
	if err := d.loadIdentities(cfg); err != nil {
		return err
	}
	if err := cfg.Remember(); err != nil {
		log.Warn("an older version may refuse this configuration after a downgrade", "err", err)
	}
	d.persistTrace()
	if err := d.openAdmin(); err != nil {
		return err
	}
	watchdog, stopWatchdog := context.WithCancel(context.Background())
	defer stopWatchdog()
	go lifecycle.RunWatchdog(watchdog, func() bool { return d.live().OK })

	// A reload ends by reporting readiness, so it stays pending until the node has reported that itself.
	var earlyHUP <-chan os.Signal
	if !d.node.Synced() {
		earlyHUP = hup
		d.tellReady("waiting to join a cluster, or for a complete map")
		log.Info("waiting for a complete map", "hint", "murderctl cluster init, or murderctl cluster join TOKEN")
	} else if !d.mayServe() {
		earlyHUP = hup
		d.tellReady("waiting for the cluster version to be raised")
	}
	if !d.reloadUntilMap(ctx, earlyHUP) {
		return nil // told to stop before there was anything to serve
	}

	if err := d.tuneSnapshots(); err != nil { // after a reload that came before the join
		return err
	}

	// From here on answers are true, so whoever asks may come.
	if err := d.openServices(); err != nil {
		return err
	}
	releasePorts()
	d.storeAgentPorts()
	d.serving.Store(true)
	following, unfollow := context.WithCancel(ctx)
	followed := make(chan struct{})
	go func() { d.followDrain(following); close(followed) }()
	defer func() { unfollow(); <-followed }()
	go d.backups.Run(ctx)
	d.tellReady("serving")
	log.Info("ready", "services", d.services.names())

	alive := time.NewTicker(turnInterval)
	defer alive.Stop()
	defer d.turns.rest()
	for {
		d.turns.turn(time.Now())
		select {
		case <-alive.C:
		case <-ctx.Done():
			log.Info("stopping")
			return nil
		case err := <-d.failed:
			return err
		case <-hup:
			d.reload()
		}
	}
}

// openNode opens the cluster port.
func (d *daemon) openNode() error {
	d.reloaded.Store(d.cfg)
	c := d.cfg.Cluster
	bootstrap, err := bootstrapOf(&c)
	if err != nil {
		return err
	}
	old, err := d.migration()
	if err != nil {
		return err
	}
	d.backups = backup.NewScheduler(d.cfg.Backup, func(ctx context.Context, w io.Writer) error { return d.node.Backup(ctx, w) }, d.log, d.reg)
	node, err := cluster.Open(cluster.Config{
		NodeID:             d.cfg.Node.ID,
		DataDir:            d.cfg.Node.DataDir,
		Role:               cluster.Role(d.cfg.Node.Role),
		Listen:             c.Listen,
		CleanupDeadServers: c.CleanupDead,
		Advertise:          d.advertise(c.Listen, c.Advertise),
		GossipListen:       d.cfg.Gossip.Listen,
		Services:           d.advertised(),
		Timing:             c.Timing,
		Zone:               strings.ToLower(d.cfg.Node.Zone),
		Addressing:         d.publishedSettings(),
		Backends:           configuredBackends(d.cfg),
		TieBreaker:         c.TieBreaker,
		Voters:             c.Voters,
		PromoteAfter:       c.PromoteAfter.Duration,
		BinaryVersion:      version,
		AutoFinalize:       c.AutoFinalize,
		Bootstrap:          bootstrap,
		SnapshotInterval:   c.SnapshotInterval.Duration,
		SnapshotThreshold:  c.SnapshotThreshold,
		TrailingLogs:       c.TrailingLogs,
		Findings:           d.findings,
		Register:           d.registerServices,
		AuthorizedBackends: authorizedBackends(&d.cfg.MUPDATE),
		Migration:          old,
		Serving:            func() bool { return d.serving.Load() || d.leaving.Load() },
		Exit:               d.exit,
		Network:            d.network,
		Logger:             d.log,
		Metrics:            d.reg,
	})
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: all of %s must belong to user %d (in a container: docs/guides/containers.md)", err, d.cfg.Node.DataDir, os.Getuid())
	}
	if err != nil {
		return fmt.Errorf("opening the node: %w", err)
	}
	node.Operator.Outages = d.pairStatus.Outages
	node.Operator.Settings = d.settings.Findings
	node.Operator.MailBackups = d.mailBackup.Findings
	d.node = node
	return nil
}

// bootstrapOf reads the secret of nodes that make their cluster by themselves.
func bootstrapOf(c *config.Cluster) (cluster.Bootstrap, error) {
	if c.BootstrapExpect == 0 {
		return cluster.Bootstrap{}, nil
	}
	secret, err := readBootstrapSecret(c.BootstrapSecret)
	if err != nil {
		return cluster.Bootstrap{}, err
	}
	frontendSecret, err := readBootstrapSecret(c.FrontendSecret)
	return cluster.Bootstrap{Expect: c.BootstrapExpect, Peers: c.BootstrapPeers, Secret: secret, FrontendSecret: frontendSecret}, err
}

// readBootstrapSecret returns nil only if no file is configured.
func readBootstrapSecret(file string) ([]byte, error) {
	if file == "" {
		return nil, nil
	}
	secret, err := textfile.ReadRaw(file) // any bytes will do: many sites draw them from /dev/urandom
	if err != nil {
		return nil, fmt.Errorf("reading the bootstrap secret: %w", err)
	}
	return append([]byte{}, bytes.TrimSpace(secret)...), nil
}

// advertise is the address under which others reach a listener: what the operator says, else the
// address listened on, else this host's name.
func (d *daemon) advertise(listen, advertise string) string {
	if advertise != "" {
		return advertise
	}
	host, port, err := net.SplitHostPort(listen)
	if err != nil {
		return ""
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		if host, err = os.Hostname(); err != nil {
			return ""
		}
	}
	return net.JoinHostPort(host, port)
}

// advertised are the services that other nodes and operators may want to find.
func (d *daemon) advertised() map[string]string {
	services := map[string]string{}
	if d.cfg.Node.Role == config.Both { // its listeners may all be sockets or TLS ports, which are not advertised
		services[backends.FrontendService] = "yes"
	}
	api := config.Listener{Addrs: &[]string{d.cfg.Admin.Listen}, Advertise: "http"}
	for _, l := range append(d.cfg.Listeners(), api) {
		for _, a := range *l.Addrs {
			if l.Advertise != "" && a != "" && !strings.HasPrefix(a, "/") {
				services[l.Advertise] = d.advertise(a, "")
				break
			}
		}
	}
	return services
}

// reloadUntilMap applies reloads during awaitMap, which can take days. It returns false if ctx ends first.
func (d *daemon) reloadUntilMap(ctx context.Context, hup <-chan os.Signal) bool {
	done := make(chan error, 1)
	go func() { done <- d.awaitMap(ctx) }()
	for {
		select {
		case err := <-done:
			return err == nil
		case <-hup:
			d.reload()
		}
	}
}

// mayServe reports whether the map is complete, and of a cluster version that the features can work with.
func (d *daemon) mayServe() bool {
	return d.node.Synced() && d.node.State().ClusterVersion() >= fsm.VersionServing
}

// awaitMap waits until this node may serve and, for a while, until its map is known to be
// current. It fails only when ctx ends.
func (d *daemon) awaitMap(ctx context.Context) error {
	const pause = 20 * time.Millisecond
	for remind := time.Tick(5 * time.Second); !d.mayServe(); {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-remind:
			if err := cluster.CheckServing(d.node); err != nil && d.node.Synced() {
				d.log.Warn("not serving yet", "err", err)
			}
		case <-time.After(pause):
		}
	}
	limited, cancel := context.WithTimeout(ctx, d.cfg.Cluster.ReadyTimeout.Duration)
	defer cancel()
	for {
		_, err := d.node.Barrier(limited)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case limited.Err() != nil:
			d.log.Warn("serving a stale map: no leader was found in time", "err", err)
			return nil
		}
		select {
		case <-limited.Done():
		case <-time.After(pause):
		}
	}
}

// tellReady tells the service manager once that starting is over, and then what goes on.
func (d *daemon) tellReady(status string) {
	d.ready.Do(func() {
		if err := lifecycle.Notify(lifecycle.Ready); err != nil {
			d.log.Warn("cannot notify the service manager", "err", err)
		}
	})
	_ = lifecycle.Notify("STATUS=" + status) // the log has it too
}
