package sql

import (
	"cmp"
	"context"
	"crypto/tls"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"murder/internal/auth/servers"
	"murder/internal/auth/template"
)

const idleFor = 5 * time.Minute

// open prepares a server, and returns how messages call it.
func open(cfg *Config, text string) (db database, name string, err error) {
	u, err := url.Parse(text)
	if err != nil {
		return nil, "", errors.New("cannot parse a server's address") // the error would show a password
	}
	trust := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: u.Hostname()}
	if cfg.TLS != nil {
		trust = cfg.TLS(u.Hostname())
	}
	if cfg.AllowPlaintext || local(u) {
		trust = nil
	}
	name = u.Scheme + "://" + u.Host + u.Path
	switch u.Scheme {
	case "postgres", "postgresql":
		db, err = openPostgres(cfg, text, u, trust)
	case "mysql", "mariadb":
		db, err = openMySQL(cfg, u, trust)
	default:
		err = fmt.Errorf("%s is unknown: want postgres:// or mysql://", u.Scheme)
	}
	return db, name, err
}

// local reports whether a server is on this machine.
func local(u *url.URL) bool {
	host := u.Hostname()
	ip := net.ParseIP(host)
	return host == "" || host == "localhost" || ip != nil && ip.IsLoopback()
}

// limit keeps few connections: the server's are shared with the site's other programs.
func limit(db *sql.DB, cfg *Config) *sql.DB {
	db.SetMaxOpenConns(cfg.Connections)
	db.SetMaxIdleConns(cfg.Connections)
	db.SetConnMaxIdleTime(idleFor)
	return db
}

// greet tells whether a server takes a new connection. One that has no room for another answers, too.
func greet(cfg *Config, server driver.Connector, full func(error) bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), cfg.Timeout/2)
	defer cancel()
	conn, err := server.Connect(ctx)
	if err != nil {
		if full(err) {
			return nil
		}
		if ctx.Err() != nil {
			return servers.Waited("connecting", cfg.Timeout/2)
		}
		return err
	}
	_ = conn.Close() // it has served
	return nil
}

// anew asks again where a connection had died unnoticed, as all have after a restart of the server.
func anew(ctx context.Context, cfg *Config, ask func() (answer, error), answered func(error) bool) (a answer, err error) {
	for range cfg.Connections + 1 {
		a, err = ask()
		if err == nil || answered(err) {
			return a, err
		}
		if dial := (*net.OpError)(nil); ctx.Err() != nil || errors.As(err, &dial) && dial.Op == "dial" {
			break
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return answer{}, servers.Waited("the query", cfg.Timeout)
	}
	return answer{}, fmt.Errorf("%w: %w", servers.ErrDown, err)
}

type postgres struct {
	cfg    *Config
	server driver.Connector
	db     *sql.DB
	query  template.Query
}

func openPostgres(cfg *Config, text string, u *url.URL, trust *tls.Config) (database, error) {
	q, err := template.ParseQuery(cfg.Query, func(n int) string { return "$" + strconv.Itoa(n) })
	if err != nil {
		return nil, fmt.Errorf("query: %w", err)
	}
	settings, err := pgx.ParseConfig(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", u.Redacted(), err)
	}
	if strings.Contains(u.Host, ",") {
		return nil, fmt.Errorf("%s lists several servers: write each as a separate address", u.Redacted())
	}
	// Without sslmode the library would go on in clear where a server has no TLS.
	if mode := u.Query().Get("sslmode"); mode == "" || mode == "verify-full" && trust != nil {
		settings.TLSConfig, settings.Fallbacks = trust, nil
	}
	if trust != nil && (settings.TLSConfig == nil || len(settings.Fallbacks) > 0) {
		return nil, fmt.Errorf("%s would send passwords unencrypted: remove sslmode, or set allow_plaintext", u.Redacted())
	}
	settings.ConnectTimeout = cfg.Timeout
	server := stdlib.GetConnector(*settings, stdlib.OptionBeforeConnect(func(_ context.Context, c *pgx.ConnConfig) error {
		password, err := cfg.Password()
		c.Password = cmp.Or(password, c.Password)
		return err
	}))
	return &postgres{cfg, server, limit(sql.OpenDB(server), cfg), q}, nil
}

func (p *postgres) greet() error {
	return greet(p.cfg, p.server, func(err error) bool {
		var answer *pgconn.PgError
		return errors.As(err, &answer) && answer.Code == "53300"
	})
}

func (p *postgres) close() { p.db.Close() }

func (p *postgres) ask(ctx context.Context, user template.Values) (answer, error) {
	var values [][]byte
	for _, v := range p.query.Values(user) {
		values = append(values, []byte(v))
	}
	found, err := anew(ctx, p.cfg, func() (a answer, err error) {
		conn, err := p.db.Conn(ctx)
		if err != nil {
			return a, err
		}
		defer conn.Close()
		err = conn.Raw(func(raw any) error {
			// A statement without a name, for servers behind PgBouncer; the types of the parameters are the server's
			// choice, as those of texts in quotes would be.
			reader := raw.(*stdlib.Conn).Conn().PgConn().ExecParams(ctx, p.query.Text, values, nil, nil, nil)
			result := reader.Read()
			for _, f := range reader.FieldDescriptions() { // the result has them only if it has rows
				a.columns = append(a.columns, strings.ToLower(f.Name))
			}
			for _, values := range result.Rows {
				r := row{}
				for i, name := range a.columns {
					if values[i] != nil {
						r[name] = string(values[i])
					}
				}
				a.rows = append(a.rows, r)
			}
			return result.Err
		})
		return a, err
	}, func(err error) bool {
		var refusal *pgconn.PgError
		// Classes of PostgreSQL's errors: 08 connections, 28 who we are, 3D no such database, 53 no room, 57 it ends or begins,
		// 40 a conflict with recovery on a standby, 58 its disk.
		return errors.As(err, &refusal) && !strings.Contains("08 28 3D 40 53 57 58 ", refusal.Code[:2]+" ")
	})
	if answer := (*pgconn.PgError)(nil); errors.As(err, &answer) {
		err = hint(err, answer.Code[:2] == "28", answer.Code == "53300")
	}
	return found, err
}

// hint says what helps where a server does not want us.
func hint(err error, refused, full bool) error {
	switch {
	case refused:
		return fmt.Errorf("%w: check password_file; no user of this source can log in", err)
	case full:
		return fmt.Errorf("%w: it has no free connections: lower the connections setting, or raise the server's limit", err)
	}
	return err
}

type mariadb struct {
	cfg    *Config
	server driver.Connector
	db     *sql.DB
	query  template.Query
}

func openMySQL(cfg *Config, u *url.URL, trust *tls.Config) (database, error) {
	q, err := template.ParseQuery(cfg.Query, func(int) string { return "?" })
	if err != nil {
		return nil, fmt.Errorf("query: %w", err)
	}
	settings := mysql.NewConfig()
	settings.User, settings.DBName, settings.TLS = u.User.Username(), strings.TrimPrefix(u.Path, "/"), trust
	settings.Passwd, _ = u.User.Password()
	settings.Net, settings.Addr = "tcp", net.JoinHostPort(cmp.Or(u.Hostname(), "localhost"), cmp.Or(u.Port(), "3306"))
	if socket := u.Query().Get("socket"); socket != "" {
		settings.Net, settings.Addr = "unix", socket
	}
	settings.Timeout, settings.Logger = cfg.Timeout, mysqlLog{cfg}
	err = settings.Apply(mysql.BeforeConnect(func(_ context.Context, c *mysql.Config) error {
		password, err := cfg.Password()
		c.Passwd = cmp.Or(password, c.Passwd)
		return err
	}))
	if err != nil {
		return nil, err
	}
	connector, err := mysql.NewConnector(settings)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", u.Redacted(), err)
	}
	return &mariadb{cfg, connector, limit(sql.OpenDB(connector), cfg), q}, nil
}

func (m *mariadb) greet() error {
	return greet(m.cfg, m.server, func(err error) bool {
		var answer *mysql.MySQLError
		return errors.As(err, &answer) && (answer.Number == 1040 || answer.Number == 1203)
	})
}

// mysqlLog takes what the library says of dead connections, which are no news.
type mysqlLog struct{ cfg *Config }

func (l mysqlLog) Print(v ...any) { l.cfg.Logger.Debug("database driver", "text", fmt.Sprint(v...)) }

func (m *mariadb) close() { m.db.Close() }

func (m *mariadb) ask(ctx context.Context, user template.Values) (answer, error) {
	var values []any
	for _, v := range m.query.Values(user) {
		values = append(values, v)
	}
	found, err := anew(ctx, m.cfg, func() (answer, error) {
		found, err := m.db.QueryContext(ctx, m.query.Text, values...)
		if err != nil {
			return answer{}, err
		}
		defer found.Close()
		return read(found)
	}, func(err error) bool {
		var refusal *mysql.MySQLError
		// SQLSTATE class 08 is about the connection. Galera answers 1047 (08S01) on a node outside the primary component.
		return errors.As(err, &refusal) && !away[refusal.Number] && string(refusal.SQLState[:2]) != "08"
	})
	if answer := (*mysql.MySQLError)(nil); errors.As(err, &answer) {
		err = hint(err, answer.Number == 1044 || answer.Number == 1045 || answer.Number == 1698, answer.Number == 1040 || answer.Number == 1203)
	}
	return found, err
}

// away are errors of MariaDB that say nothing about the question: too many connections, who we are, no such database,
// it ends, it is not ready, the connection was killed.
var away = map[uint16]bool{1047: true, 1927: true, 1040: true, 1203: true, 1226: true, 1044: true, 1045: true, 1698: true, 1049: true, 1053: true, 1129: true, 1130: true}

func read(found *sql.Rows) (a answer, err error) {
	if a.columns, err = found.Columns(); err != nil {
		return a, err
	}
	for i, name := range a.columns {
		a.columns[i] = strings.ToLower(name)
	}
	for found.Next() {
		values := make([]sql.NullString, len(a.columns))
		places := make([]any, len(values))
		for i := range values {
			places[i] = &values[i]
		}
		if err := found.Scan(places...); err != nil {
			return a, err
		}
		r := row{}
		for i, v := range values {
			if v.Valid {
				r[a.columns[i]] = v.String
			}
		}
		a.rows = append(a.rows, r)
	}
	return a, found.Err()
}
