package bench

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The peers' addresses exist only in the benchmark's network namespace.
const (
	peerNet     = "127.200.0."
	peerBackend = peerNet + "2" // a second address of the pair's backend
)

// service is a protocol as the peers see it.
type service struct {
	name     string // Dovecot's and nginx's
	program  string // Cyrus's
	port     int    // at peerBackend
	greeting string
	nginx    bool
	// dovecot has the fields with which its proxy uses TLS to the backend.
	dovecot string
}

// Peers use implicit TLS to the backend where Cyrus has it, which saves them the round trips of STARTTLS.
var (
	imapService  = service{"imap", "imapd -s -U 30", 993, "* OK", true, "ssl=any-cert proxy_nopipelining=y"}
	pop3Service  = service{"pop3", "pop3d -s -U 30", 995, "+OK", true, "ssl=any-cert"}
	sieveService = service{"sieve", "timsieved", 4190, `"`, false, "starttls=any-cert"}
	httpService  = service{"http", "httpd -s", 443, "", true, ""}
	// Dovecot cannot log in with LMTP, and lmtpd offers no STARTTLS to a client that needs no login.
	lmtpService = service{"lmtp", "lmtpd -a", 2004, "220 ", false, "proxy_timeout=300"}
)

func (v service) backend() string { return fmt.Sprint(peerBackend, ":", v.port) }

// peerServices returns the lines of cyrus.conf for peerBackend. Extend would prefix a quoted address with the node's own.
func peerServices() string {
	lines := "SERVICES {\n"
	for _, v := range []service{imapService, pop3Service, sieveService, httpService, lmtpService} {
		lines += fmt.Sprintf("  peer%s cmd=%q listen=%s maxchild=1000\n", v.name, v.program, v.backend())
	}
	return lines + "}\n"
}

// sidesOf returns murder at an address, Cyrus alone, and the proxies that speak the protocol.
func (s *pathSite) sidesOf(v service, ours string) []side {
	s.once("peers of "+v.name, func() {
		var peers []peer
		if v.nginx {
			peers = append(peers, peer{"nginx", "nginx", func(dir, addr, tlsAddr, _ string) ([]string, error) { return s.configureNginx(v, dir, addr, tlsAddr) }})
		}
		if v.dovecot != "" {
			peers = append(peers, peer{"Dovecot", "dovecot", func(dir, addr, tlsAddr, _ string) ([]string, error) { return s.configureDovecot(v, dir, addr, tlsAddr) }})
		}

		for _, t := range s.startPeers(v.greeting, peers...) {
			if v == sieveService || v == lmtpService {
				t.tls = t.addr // clients use STARTTLS
			}
			s.peers[v.name] = append(s.peers[v.name], side{t.name, t.tls})
		}
	})
	return slices.Concat([]side{{murderSide, ours}, {cyrusSide, v.backend()}}, s.peers[v.name])
}

// lastPeerHost gives each peer an address that no other has had.
var lastPeerHost = 10

func (s *pathSite) startPeers(greeting string, peers ...peer) []target {
	first := lastPeerHost + 1
	lastPeerHost += len(peers)
	running, stop, err := runPeers(peers, "", greeting, func(i int) string { return fmt.Sprint(peerNet, first+i) })
	s.undo = append(s.undo, stop)
	s.check(err)
	return running
}

const nginxHead = `load_module /usr/lib/nginx/modules/ngx_mail_module.so;
load_module /usr/lib/nginx/modules/ngx_stream_module.so;
daemon off;
user root;
worker_processes 2;
pid {dir}/pid;
error_log {dir}/log;
events {}
`

// nginx's mail proxy cannot use TLS to a backend, so it connects to its own stream proxy, which can.
const nginxMail = `mail {
  auth_http {auth}/;
  ssl_certificate {cert};
  ssl_certificate_key {key};
  ssl_protocols TLSv1.3;
  server { listen {addr}; listen {tls} ssl; protocol {service}; }
}
stream {
  server { listen {stream}; proxy_pass {backend}; proxy_ssl on; proxy_ssl_protocols TLSv1.3; }
}
`

const nginxHTTP = `http {
  access_log off;
  keepalive_requests 1000000;
  client_body_temp_path {dir}/body;
  proxy_temp_path {dir}/proxy;
  fastcgi_temp_path {dir}/fastcgi;
  uwsgi_temp_path {dir}/uwsgi;
  scgi_temp_path {dir}/scgi;
  ssl_certificate {cert};
  ssl_certificate_key {key};
  ssl_protocols TLSv1.3;
  upstream backend { server {backend}; keepalive 16; keepalive_requests 1000000; }
  server {
    listen {addr};
    listen {tls} ssl;
    location / { proxy_pass https://backend; proxy_ssl_protocols TLSv1.3; proxy_http_version 1.1; proxy_set_header Connection ""; }
  }
}
`

func (s *pathSite) configureNginx(v service, dir, addr, tlsAddr string) ([]string, error) {
	host, _, _ := net.SplitHostPort(addr)
	stream := net.JoinHostPort(host, "1994")
	auth, err := serveNginxAuth(stream)
	if err != nil {
		return nil, err
	}

	body := nginxMail
	if v == httpService {
		body = nginxHTTP
	}
	text := strings.NewReplacer("{dir}", dir, "{auth}", auth, "{cert}", s.cert, "{key}", s.key, "{addr}", addr, "{tls}", tlsAddr,
		"{service}", v.name, "{stream}", stream, "{backend}", v.backend()).Replace(nginxHead + body)
	conf := filepath.Join(dir, "conf")
	return []string{"-e", dir + "/log", "-p", dir, "-c", conf}, os.WriteFile(conf, []byte(text), 0o644)
}

const dovecotHead = `protocols = {service}
listen = {host}
base_dir = {dir}/run
state_dir = {dir}/state
log_path = {dir}/log
default_login_user = nobody
default_internal_user = daemon
default_internal_group = daemon
ssl_cert = <{cert}
ssl_key = <{key}
lmtp_proxy = yes
passdb {
  driver = static
  args = proxy=y nopassword=y host=` + peerBackend + ` port={backend} {fields}
}
`

// Login processes run in Dovecot's high-performance mode, as its manual advises for proxies.
const dovecotLogin = `service {login}-login {
  service_count = 0
  process_min_avail = 2
  inet_listener {service} {
    port = {port}
  }
  inet_listener {service}s {
    port = {tls}
    ssl = yes
  }
}
`

const dovecotLMTP = `service lmtp {
  inet_listener lmtp {
    port = {port}
  }
}
`

func (s *pathSite) configureDovecot(v service, dir, addr, tlsAddr string) ([]string, error) {
	host, port, _ := net.SplitHostPort(addr)
	_, tlsPort, _ := net.SplitHostPort(tlsAddr)

	body := dovecotLogin
	if v == lmtpService {
		body = dovecotLMTP
	}
	text := strings.NewReplacer("{service}", v.name, "{login}", strings.Replace(v.name, "sieve", "managesieve", 1), "{host}", host, "{dir}", dir,
		"{cert}", s.cert, "{key}", s.key, "{backend}", fmt.Sprint(v.port), "{fields}", v.dovecot, "{port}", port, "{tls}", tlsPort).Replace(dovecotHead + body)
	conf := filepath.Join(dir, "conf")
	return []string{"-F", "-c", conf}, os.WriteFile(conf, []byte(text), 0o644)
}
