package admin

// UserQuestion asks what a login would find.
type UserQuestion struct {
	User     string `json:"user"`
	Password string `json:"password,omitempty"` // "" only looks up
	Token    string `json:"token,omitempty"`    // of an OpenID issuer, in place of a password
	Protocol string `json:"protocol,omitempty"` // imap by default
}

// UserTrial is what the sources of users say about one.
type UserTrial struct {
	Name    string         `json:"name"` // that the sources were asked about
	Answers []SourceAnswer `json:"answers"`
	Verdict string         `json:"verdict"` // yes, no, or unavailable: no answer where one is needed
	Reason  string         `json:"reason,omitempty"`

	User    string   `json:"user,omitempty"` // of the mailbox
	Groups  []string `json:"groups,omitempty"`
	Admin   bool     `json:"admin,omitempty"`
	Proxy   bool     `json:"proxy,omitempty"`
	Label   string   `json:"label,omitempty"`
	Home    string   `json:"home,omitempty"`
	Mailbox string   `json:"mailbox,omitempty"`
	Backend string   `json:"backend,omitempty"` // "" if there is no mailbox yet
	Notes   []string `json:"notes,omitempty"`
}

// SourceAnswer is what one source says.
type SourceAnswer struct {
	Source  string `json:"source"`
	Server  string `json:"server,omitempty"`
	Took    int64  `json:"took_ms"`
	Answer  string `json:"answer"`
	Decides bool   `json:"decides,omitempty"` // at a login; those behind it are not asked
}

// ForgetRequest clears the authentication cache; an empty User means all users.
type ForgetRequest struct {
	User     string `json:"user"`
	AllNodes bool   `json:"all_nodes"`
}
