package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"murder/cluster"
	"murder/cluster/admin"
	"murder/cluster/admin/plans"
	"murder/cluster/backends"
	"murder/cluster/backends/checkup"
	"murder/cluster/backends/enroll"
	"murder/cluster/backends/grants"
	"murder/cluster/backup/mailbackup"
	"murder/cluster/backup/mailrestore"
	"murder/cluster/mailboxes/reconcile"
	"murder/cluster/members/removal"
	"murder/cluster/moves/drain"
	"murder/cluster/moves/move"
	"murder/cluster/operator"
	"murder/cluster/operator/debug"
	"murder/cluster/pairs/failover"
	"murder/cluster/pairs/switchover"
	"murder/cluster/pairs/zone"
	"murder/cluster/users/sessions"
	"murder/cluster/users/userstatus"
	"murder/internal/config"
	listening "murder/internal/listen"
	"murder/internal/mbox"
	"murder/internal/obs"
	"murder/lmtp/socketmap"
)

// routes is the table of the admin API: the socket, the TCP port and docs/reference/admin-api.md all come from it.
// The docs call it on an empty daemon, so nothing here may use a service before a request arrives.
func (d *daemon) routes() []admin.Route {
	return slices.Concat(
		admin.NodeRoutes(host{d.node, d}),
		admin.SiteHealthRoutes(host{d.node, d}),
		admin.ProcessRoutes(d),
		admin.MigrationRoutes(cluster.Migrator(d.node)),
		operator.ForgetRoutes(d.node.Operator, &d.recovery, d.restored.AwaitsRepair),
		backends.Routes(d.node.Backends()),
		removal.Routes(&d.removal),
		sessions.Routes(&d.sessions),
		userstatus.Routes(&d.userStatus),
		d.consoleRoutes(),
		d.helpDeskRoutes(),
		checkup.Routes(&d.checkup),
		reconcile.Routes(&d.reconciler),
		move.Routes(&d.mover),
		drain.Routes(&d.planner),
		mailbackup.Routes(&d.mailBackup),
		mailrestore.Routes(&d.restorer),
		grants.Routes(&d.identities.grants),
		enroll.Routes(&d.enroll),
		failover.Routes(&d.failover),
		switchover.Routes(&d.switchover),
		zone.Routes(d.node.Backends()),
		admin.RoleChangeRoutes(d.failover.RoleChanges, d.switchover.RoleChanges),
		plans.Routes(new(plans.Cache)),
		debug.Routes(&d.debug),
		d.ownRoutes(),
	)
}

// ownRoutes have handlers in packages that do not import the cluster.
func (d *daemon) ownRoutes() []admin.Route {
	return []admin.Route{
		admin.Endpoint[admin.None, admin.None]{Method: "GET", Path: "/metrics", Access: admin.AccessPublic, Summary: "Export the [metrics](metrics.md).",
			Response: admin.Body{Format: "Prometheus text format", MediaType: "text/plain"},
		}.HandleRaw(obs.MetricsHandler(d.reg).ServeHTTP),
		admin.Endpoint[admin.None, socketmap.Recipient]{Method: "GET", Path: "/v1/recipients/{addr}", Access: admin.AccessGuest,
			Summary:  "Check whether mail for an address can be delivered, on a node that delivers mail.",
			Query:    []admin.Param{{Name: "stale", Summary: "`ok` accepts \"not found\" from the local map without a consistent read"}},
			Response: admin.Body{Format: "with status 200, 404 or 503", Statuses: []int{http.StatusNotFound, http.StatusServiceUnavailable}},
		}.HandleRaw(d.recipient),
		admin.GetPendingConfig.Handle(func(context.Context, admin.None) (admin.PendingConfig, error) {
			_, changes, err := d.prepareReload()
			return admin.PendingConfig{Reload: append([]string{}, changes.Applied...), Restart: append([]string{}, changes.NeedRestart...)}, err
		}),
	}
}

// guardByVersion refuses changes below fsm.VersionServing, except those that an operator may need to get the cluster there.
func (d *daemon) guardByVersion(routes []admin.Route) []admin.Route {
	for i, r := range routes {
		needed := strings.HasPrefix(r.Path, "/v1/cluster/") || r.Path == "/v1/plans" || r.Path == admin.ReportAction.Path
		if r.Method != http.MethodGet && !needed {
			routes[i] = r.Guarded(func() error { return cluster.CheckServing(d.node) })
		}
	}
	return routes
}

// allRoutes is the table without a running node. Its handlers must not be called.
func allRoutes() []admin.Route { return (&daemon{node: new(cluster.Node)}).routes() }

func newAdminReference() *cobra.Command {
	cmd := &cobra.Command{Use: "admin-api", Short: "Write docs/reference/admin-api.md", Args: cobra.NoArgs, Hidden: true}
	openAPI := cmd.Flags().Bool("openapi", false, "write docs/reference/openapi.json instead")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *openAPI {
			return admin.WriteOpenAPI(cmd.OutOrStdout(), allRoutes())
		}
		return admin.WriteReference(cmd.OutOrStdout(), allRoutes())
	}
	return cmd
}

// openAdmin serves the admin API on its socket, and the unauthenticated part of it on a TCP port.
func (d *daemon) openAdmin() error {
	api := admin.NewAuditedHandler(d.guardByVersion(d.routes()), &d.events)
	if err := d.openConsole(api); err != nil {
		return err
	}
	if path := d.cfg.Admin.Socket; path != "" {
		ln, err := d.network.ListenWith(path, func() (net.Listener, error) { return listenUnix(path, 0o660) })
		if err != nil {
			return fmt.Errorf("listening for the admin API: %w", err)
		}
		d.serveHTTP(ln, api, socketCaller)
	}
	if addr := d.cfg.Admin.Listen; addr != "" {
		ln, err := d.network.Listen(addr)
		if err != nil {
			return fmt.Errorf("listening for health checks and metrics: %w", err)
		}
		identify, handler := func(net.Conn) admin.Caller { return admin.Caller{Access: admin.AccessPublic} }, api
		if config.Loopback(addr) {
			identify, handler = d.loopbackCaller, admin.RequireOwnHost("/v1/", d.cfg.Console.Hostnames, api)
		}
		d.serveHTTP(ln, handler, identify)
	}
	return nil
}

// socketCaller identifies a client of the admin socket, whose file mode has already authorized it.
func socketCaller(conn net.Conn) admin.Caller {
	name := listening.PeerUser(conn)
	if _, err := strconv.Atoi(name); err == nil { // no account has this ID, as is usual in a container
		name = "uid " + name
	}
	return admin.Caller{Name: name, From: "admin socket as " + name, Access: admin.AccessAdmin, Delegate: true}
}

// host is a node in its process, which can serve only with what it has on this machine.
type host struct {
	*cluster.Node
	daemon *daemon
}

// IsBackend implements admin.Site.
func (h host) IsBackend(name string) bool {
	v, server := h.State(), mbox.Server(name)
	_, registered := v.Backend(server)
	return registered || v.Server(server).Active > 0
}

// Live implements admin.Node.
func (h host) Live() admin.Health { return h.daemon.live() }

// Ready implements admin.Node. A node is ready only while its listeners are there: from the moment they are bound
// to the moment it is told to stop.
func (h host) Ready(ctx context.Context, q admin.ReadyQuery) admin.Health {
	if err := cluster.CheckServing(h.Node); err != nil && h.Synced() {
		return admin.Health{Checks: []admin.Check{{Name: "cluster version", Detail: err.Error()}}}
	}
	if !h.daemon.serving.Load() {
		return admin.Health{Checks: []admin.Check{{Name: "listeners", Detail: "starting, stopping, or drained"}}}
	}
	health := h.Node.Ready(ctx, q)
	h.daemon.services.checkReady(&health)
	return health
}

// recipient answers whether mail for an address can be delivered, and where.
func (d *daemon) recipient(w http.ResponseWriter, r *http.Request) {
	if h := d.recipients.Load(); h != nil {
		(*h).ServeHTTP(w, r)
		return
	}
	http.Error(w, "this node delivers no mail", http.StatusNotFound)
}

// maxAdminConns limits the connections to each listener of the admin API.
const maxAdminConns = 512

func (d *daemon) serveHTTP(ln net.Listener, h http.Handler, identify func(net.Conn) admin.Caller) {
	limit := maxAdminConns
	if ln.Addr().Network() == "tcp" {
		limit = fitConnections(limit)
	}
	srv := &http.Server{
		Handler: h, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context { return admin.WithCaller(ctx, identify(conn)) },
	}
	listening.LimitHTTP(srv, limit, d.log.With("protocol", "admin"))
	d.admin = append(d.admin, srv)
	go func() {
		if err := srv.Serve(ln); !errors.Is(err, http.ErrServerClosed) {
			d.fail(fmt.Errorf("serving the admin API on %s: %w", ln.Addr(), err))
		}
	}()
}

// fail reports the first part that broke.
func (d *daemon) fail(err error) {
	select {
	case d.failed <- err:
	default:
	}
}
