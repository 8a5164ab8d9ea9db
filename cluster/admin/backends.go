package admin

import "time"

// BackendSetting is one effective setting of a backend on some nodes.
type BackendSetting struct {
	Key    string   `json:"key"` // host, imap, lmtp, pop3, sieve, nntp, http, tls, trust, weight, drain, login
	Value  string   `json:"value"`
	Source string   `json:"source"` // file (the backend's own entry), registry or default
	Nodes  []string `json:"nodes"`
}

// BackendChange names a backend and the settings to store in the registry. A setting that is absent stays as it is, and
// a zero value restores the default.
type BackendChange struct {
	Server string  `json:"server"`
	Host   *string `json:"host,omitempty"`
	IMAP   *int    `json:"imap,omitempty"`
	LMTP   *int    `json:"lmtp,omitempty"`
	POP3   *int    `json:"pop3,omitempty"`
	Sieve  *int    `json:"sieve,omitempty"`
	NNTP   *int    `json:"nntp,omitempty"`
	HTTP   *int    `json:"http,omitempty"`
	TLS    *string `json:"tls,omitempty"`
	Weight *int    `json:"weight,omitempty"`
	Drain  *bool   `json:"drain,omitempty"`
	Order  *string `json:"order,omitempty"`
	Zone   *string `json:"zone,omitempty"`
	// Trust adds certificates, in DER. Distrust removes them by fingerprint.
	Trust     [][]byte `json:"trust,omitempty"`
	Distrust  []string `json:"distrust,omitempty"`
	DropNames []string `json:"drop_names,omitempty"` // former servernames
	By        string   `json:"by,omitempty"`         // who, for the log
}

// BackendAddition registers a backend and creates its MUPDATE identity.
type BackendAddition struct {
	BackendChange
	// MUPDATEServer is the HOST:PORT at which backends reach the coordinators. It is stored as the next one's default.
	MUPDATEServer string `json:"mupdate_server,omitempty"`
}

// BackendCredentials is a new MUPDATE password, and the Cyrus configuration that uses it.
type BackendCredentials struct {
	Server    string            `json:"server"`
	Authname  string            `json:"authname"`
	Password  string            `json:"password"` // cannot be retrieved again
	ImapdConf string            `json:"imapd_conf"`
	CyrusConf string            `json:"cyrus_conf,omitempty"`
	Notes     []string          `json:"notes,omitempty"`
	Missing   map[string]string `json:"missing,omitempty"` // nodes that have not confirmed the change, and why
}

// BackendRotation asks for a new MUPDATE password.
type BackendRotation struct {
	Server string `json:"server"`
	// GraceSeconds is how long the old password stays valid after the first login with the new one.
	GraceSeconds int64 `json:"grace_seconds,omitempty"`
	// Revoke refuses the old password at once, without waiting for a login with the new one.
	Revoke bool   `json:"revoke,omitempty"`
	By     string `json:"by,omitempty"`
}

// BackendRename asks to change a backend's servername in the map and the registry.
type BackendRename struct {
	Old  string `json:"old"`
	New  string `json:"new"`
	Host string `json:"host,omitempty"`
	// Merge confirms that a New that is in use already is the same server as Old.
	Merge bool   `json:"merge,omitempty"`
	Apply bool   `json:"apply,omitempty"` // otherwise only the plan is returned
	By    string `json:"by,omitempty"`
}

// BackendRemoval asks to remove an empty backend.
type BackendRemoval struct {
	Server string `json:"server"`
	Apply  bool   `json:"apply,omitempty"` // otherwise only the plan is returned
	By     string `json:"by,omitempty"`
}

// BackendReport is the plan or the result of a rename or a removal.
type BackendReport struct {
	Server    string            `json:"server"`
	Mailboxes int               `json:"mailboxes"`
	Plan      string            `json:"plan"`
	Applied   bool              `json:"applied"`
	Notes     []string          `json:"notes,omitempty"`
	Missing   map[string]string `json:"missing,omitempty"` // as in BackendCredentials
}

// BackendCertificate is a certificate that a backend presents. It has not been verified.
type BackendCertificate struct {
	Fingerprint string    `json:"fingerprint"` // SHA-256 of the DER, as openssl x509 -fingerprint prints it
	Subject     string    `json:"subject"`
	Issuer      string    `json:"issuer"`
	Expires     time.Time `json:"expires"`
	DER         []byte    `json:"der"`
}
