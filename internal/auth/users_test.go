package auth

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// lower is how names are compared in these tests.
func lower(name string) (string, error) {
	if strings.Contains(name, "/") {
		return "", errors.New("has a slash")
	}
	return strings.TrimSuffix(strings.ToLower(strings.TrimSpace(name)), "@example.net"), nil
}

// Everybody's password is "tulpenzwiebel". The hashes are from libxcrypt 4.4, OpenSSL 3.0, slappasswd 2.5 and
// doveadm-pw's own definitions.
func TestForeignForms(t *testing.T) {
	for name, password := range map[string]string{
		"bcrypt":               `$2y$05$abcdefghijklmnopqrstuunyDrDtE0XvPkVtifn768tAA5ieimpKe`,
		"bcrypt, LDAP":         `{CRYPT}$2b$05$abcdefghijklmnopqrstuunyDrDtE0XvPkVtifn768tAA5ieimpKe`,
		"bcrypt, Dovecot":      `{BLF-CRYPT}$2a$05$abcdefghijklmnopqrstuunyDrDtE0XvPkVtifn768tAA5ieimpKe`,
		"SHA-512":              `$6$rounds=1000$mehl$0yw39cSvIzRG2G5xX4Ya/YPQt6VnOTSpUAe1.b68n3aJej7dkxNd.1W.dK4J2HY5h9fAufcxQSWk.2W07DpxC/`,
		"SHA-512, Dovecot":     `{SHA512-CRYPT}$6$rounds=1000$mehl$0yw39cSvIzRG2G5xX4Ya/YPQt6VnOTSpUAe1.b68n3aJej7dkxNd.1W.dK4J2HY5h9fAufcxQSWk.2W07DpxC/`,
		"SHA-512, lower case":  `{sha512-crypt}$6$rounds=1000$mehl$0yw39cSvIzRG2G5xX4Ya/YPQt6VnOTSpUAe1.b68n3aJej7dkxNd.1W.dK4J2HY5h9fAufcxQSWk.2W07DpxC/`,
		"SHA-512, odd scheme":  `{UNIX}$6$rounds=1000$mehl$0yw39cSvIzRG2G5xX4Ya/YPQt6VnOTSpUAe1.b68n3aJej7dkxNd.1W.dK4J2HY5h9fAufcxQSWk.2W07DpxC/`,
		"SHA-256, Dovecot":     `{SHA256-CRYPT}$5$rounds=1000$mehl$tEpa9ps9tw/TwDPIj4/tAlEkTpiABADOequf4z/R90A`,
		"MD5, Dovecot":         `{MD5-CRYPT}$1$mehl$Q4OpW9jqL3WqIf00CH7r4/`,
		"MD5, short name":      `{MD5}$1$mehl$Q4OpW9jqL3WqIf00CH7r4/`,
		"yescrypt":             `{CRYPT}$y$j9T$mehlmehlmehl$UHxEwkzgJiQr2m9BYZ5GibDAsbGlsv/A0w25vSib5T0`,
		"NetBSD":               `{CRYPT}$sha1$100$mehl$zabvdL67MNEX.ZKte3iHEHMWiTIA`,
		"DES":                  `{CRYPT}mehasTfcjwdl2`,
		"DES, Dovecot":         `{DES-CRYPT}z9pplaF5Woq.o`,
		"htpasswd":             `$apr1$mehl$VufZcsBCO6NG7eYyROYxE.`,
		"SHA":                  `{SHA}HO68uBlfVOAi8lyWBnFMcGKEtb0=`,
		"SSHA":                 `{SSHA}uwRyuy9CUymZ5NmSnJZDcZjGS19tZWhs`,
		"SHA256":               `{SHA256}VdmPVnxwigdofa+XteLn+UtwtghcW4TfhG0MTOxavPU=`,
		"SSHA256":              `{SSHA256}B+nCDfL0Tv9itjvGqVwVYbulRWrLSARTW8D2q8rouxFtZWhs`,
		"SHA384":               `{SHA384}eC/HyULjya8CSFGeI4Sew5kgQ4x7nwSiUGfPlBD7hNy7geY1iWJ5wXBaVyllq/q2`,
		"SSHA384":              `{SSHA384}jzHRpaBG6VKRBxIsYFZABJoSyYXLyw2FlJCVE6SkysBzzvqCUAaqafHFYWAgepeqbWVobA==`,
		"SHA512":               `{SHA512}Kwo6ycwQaiEInx8kX+NhV3qs557synl9uaoSc/RYyQE9RdJSwHfLqZBfmJjtlHciejcLl/m8LFciJA69RA3oKQ==`,
		"SSHA512":              `{SSHA512}1Fgw+r5pZyk5a9wxiGM9gKhFjVvVAOk5/0llApOQWtlndTP6kqTVOe4MqZGsGHahrsDf5zuv2fzOp7pATvz7G21laGw=`,
		"MD5":                  `{MD5}p4/HcQTTaezNPCPbqVFumw==`,
		"SMD5":                 `{SMD5}Q5mBHXJbCAcnYCrOFnXTY21laGw=`,
		"SSHA, lower case":     `{ssha}uwRyuy9CUymZ5NmSnJZDcZjGS19tZWhs`,
		"SSHA256.HEX":          `{SSHA256.HEX}07e9c20df2f44eff62b63bc6a95c1561bba5456acb4804535bc0f6abcae8bb116d65686c`,
		"PLAIN-MD5":            `{PLAIN-MD5}a78fc77104d369eccd3c23dba9516e9b`,
		"LDAP-MD5":             `{LDAP-MD5}p4/HcQTTaezNPCPbqVFumw==`,
		"LDIF":                 `e1NTSEF9dXdSeXV5OUNVeW1aNU5tU25KWkRjWmpHUzE5dFpXaHM=`,
		"PBKDF2, OpenLDAP":     `{PBKDF2-SHA256}1000$bWVobG1laGw$fM.vVPchLfVyLTc8slfk8hL9wt3EQQYDkjP1Hm61Y24`,
		"PBKDF2, Dovecot":      `{PBKDF2}$1$mehl$1000$1c7162e99dddfe34e3af0a25cc7b67db4d63a14e`,
		"bcrypt-sha256":        `$bcrypt-sha256$v=2,t=2b,r=5$abcdefghijklmnopqrstuu$b7.iDBwqC2j1IuWXhNLTLFFvLVTdBya`,
		"pbkdf2-sha256":        `$pbkdf2-sha256$1000$bWVobG1laGw$fM.vVPchLfVyLTc8slfk8hL9wt3EQQYDkjP1Hm61Y24`,
		"389 Directory Server": `{PBKDF2_SHA256}AAAD6G1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tbW1tS/M47YjV/3ZnEE4ANV09MOuQ+1Guwj6U9Fn9+DpjYXxmvsGzNbOecXhHn/0TJI7MraNBrC+ufWI9YLpNOf06cxIyJVlhWu3x6og9Ky5FXeGrTC5JNvFjjG8Q3Oe6S2z7tuM5Mtim8w2dxFELNmkffLBpClu/6J/KJ2wYz9HmKEyKn3WHzWn+IP9/BhvGV00EwgiXAsb1op81dv21AdfvyiNAuAwptNjYE/q1PHGDPEBkULXl8MGH+/3tc4x8iwE9S18NqSH0F25ITjXaNxVuSIgD1WLnNUB/zNnTt5iFySdsnCcjPSMnwiSMcHovO49bUSZPI+c/xEXE5lRXKK9b`,
		"NTLM":                 `{NTLM}D170E43BC8025A0F46E8061CE40C6F3A`,
		"cleartext":            `{CLEARTEXT}tulpenzwiebel`,
		"NTLM, FreeBSD":        `$3$$d170e43bc8025a0f46e8061ce40c6f3a`,
		"scrypt":               `$scrypt$ln=4,r=8,p=1$bWVobG1laGw$sE7cXIYWmEpRDNtJGQE3ZE+Idkq3xZlE15HgtD9lUOA`,
		"PLAIN-MD4":            `{PLAIN-MD4}a0f0a073bc04c273e16956f0389592c3`,
		"MD5-CRYPT.HEX":        `{MD5-CRYPT.HEX}2431243457424c5647737a2447776e71646e2f6b4c31444d727932454a7650464730`,
		"MD5.B64":              `{MD5.B64}JDEkYXpUTHEwRXgkTS9Kd01CbUZwZHlERHhycDk0L3hmMA==`,
		"PLAIN.B64":            `{PLAIN.B64}dHVscGVuendpZWJlbA==`,
		"CRAM-MD5.B64":         `{CRAM-MD5.B64}4b74Eghn2wRZmxHIvLvCHjpG54Gc/AkxwkJDp73DFyI=`,
		"SCRAM-SHA-1.HEX":      `{SCRAM-SHA-1.HEX}343039362c6f7133535449664863506d376c645173306b793032413d3d2c657944734e665a772f67576b76686d6f6338625a4d67582b3869633d2c6a7366376c785335326634716466694f4365356f4f4b41445a6a6f3d`,
		"SSHA256.B64":          `{SSHA256.B64}/uoj0UFeacj8smOy7W3+Dm66eG5qKiqidK7Q/newSLuL5ttf`,
		"scrypt of crypt(3)":   `$7$8/..../....nacl2nacl$BvbcrBlWhxqlgZ12zkvoH7chbtaaXy94pvuPBgx7Am/`,
		"slappasswd":           `{CRYPT}2ucDCL25UlD76WKAoLqYBJTU`,
		"CRAM-MD5":             `{CRAM-MD5}e1bef8120867db04599b11c8bcbbc21e3a46e7819cfc0931c24243a7bdc31722`,
	} {
		u, complaints := ReadUsers([]byte("karla:"+password+"\nuwe:"+password+":1003:1003:Uwe Beispiel,,,:/home/uwe::userdb_mail=a:b\n"), "users", nil)
		if len(complaints) > 0 {
			t.Errorf("%s: %v", name, complaints)
			continue
		}
		for _, user := range []string{"karla", "uwe"} {
			a, err := u.Verify(t.Context(), user, "tulpenzwiebel", local)
			if err != nil || len(a.Groups) > 0 {
				t.Errorf("%s: %s: %+v %v", name, user, a, err)
			}
			if _, err := u.Verify(t.Context(), user, "Tulpenzwiebel", local); !errors.Is(err, ErrRejected) {
				t.Errorf("%s: %s with another password: %v", name, user, err)
			}
		}
	}
}

// A hash of DES looks like a word. In a passwd file it is none; elsewhere somebody should have a look.
func TestHashWithoutScheme(t *testing.T) {
	for line, doubtful := range map[string]bool{"karla:ab90j6FMJm7gQ:1003:100:Karla,,,:/home/karla:/bin/sh": false, "karla:ab90j6FMJm7gQ": true, "karla:ab90j6FMJm7gQ:staff": true} {
		u, complaints := ReadUsers([]byte(line), "users", nil)
		if _, err := u.Verify(t.Context(), "karla", "tulpenzwiebel", local); err != nil || (len(complaints) == 1) != doubtful {
			t.Errorf("%s: %v %v", line, err, complaints)
		}
	}
}

// The sum of DIGEST-MD5 is made of the name, too.
func TestDigestMD5(t *testing.T) {
	u, complaints := ReadUsers([]byte("karla@example.net:{DIGEST-MD5}4db3c2833c98be9c37b3810f47257e48\nuwe@example.net:{DIGEST-MD5}4db3c2833c98be9c37b3810f47257e48\n"), "users", nil)
	for user, want := range map[string]error{"karla@example.net": nil, "uwe@example.net": ErrRejected} {
		if _, err := u.Verify(t.Context(), user, "tulpenzwiebel", local); !errors.Is(err, want) || len(complaints) > 0 {
			t.Errorf("%s: %v %v", user, err, complaints)
		}
	}
}

// A wrong line costs its own user only, and the complaint says which line it is.
func TestComplaints(t *testing.T) {
	for _, c := range []struct {
		line, want string
		in         bool // the user of the line can log in with "x"
	}{
		{"karla", "users:2: want name:password", false},
		{"karla:secret", "users:2: user karla: unknown password scheme", false},
		{"karla:{ROT13}x", "users:2: user karla: unknown password scheme", false},
		{"karla:{PLAIN}", "users:2: user karla: empty password", false},
		{"karla:", "users:2: user karla: has no password", false},
		{"karla:x:1000:1000::/home/karla:/bin/sh", "is in the shadow file", false},
		{":{PLAIN}x", "users:2: a name must have", false},
		{"{PLAIN}x:karla", "users:2: the line starts with a password instead of a name", false},
		{"kar/la:{PLAIN}x", "users:2: user kar/la could never log in", false},
		{"karla:$argon2id$v=16$m=1,t=1,p=1$AAAA$AAAA", "users:2: user karla: argon2id: unknown version", false},
		{"karla:$argon2id$v=19$m=9999999,t=1,p=1$AAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAA", "out of range", false},
		{"karla:$6$rounds=x$s$k", "users:2: user karla: crypt", false},
		{"karla:$y$!$s$k", "users:2: user karla: crypt", false},
		{"karla:$7$", "users:2: user karla: the hash is corrupt", false},
		{"karla:$7$Z/..../....nacl$0123456789012345678901234567890123456789012", "users:2: user karla: scrypt: the cost is out of range", false},
		{"karla:$2b$xx", "users:2: user karla: crypto/bcrypt", false},
		{"karla:{SSHA}AAAA", "users:2: user karla: the hash is corrupt", false},
		{"karla:{SCRAM-SHA-256}4096,AAAA,AAAA,AAAA", "invalid length", false},
		{"karla:{SCRAM-SHA-256}x,AAAA,AAAA,AAAA", "bad number of iterations", false},
		{"karla:" + strings.Repeat("x", maxUsersLine), "users:2: the line has", false},
		{"karla:{PLAIN}x:y", "users:2: user karla: text after the second colon is read as groups", true},
		{"karla:{PLAIN}x:@Admin,board # treasurer", "users:2: user karla: board # treasurer is read as a group name", true},
		{"karla:{PLAIN}x:@root", "users:2: user karla: @root is read as a group name", true},
		{"karla:{PLAIN}x:g:h", "users:2: user karla: text after the second colon", true},
		{"karla:{SHA}EfatjsUqKYSvpNvzwOWP1nc/jP0=:g:h", "users:2: user karla: text after the third colon is ignored", false},
		{"karla:{PLAIN}x:1000:1000::::allow_nets=192.0.2.0/24", "logs in only from 192.0.2.0/24", true},
		{"karla:{PLAIN}x:\xfcbung", "users:2: not UTF-8: save the file as UTF-8", false},
		{"karla:{SHA}EfatjsUqKYSvpNvzwOWP1nc/jP0=:\xfcbung", "users:2: not UTF-8", false},
		{"karla:{PLAIN}\xfc", "users:2: not UTF-8", false},
		{"ka\x00rla:{PLAIN}x", "users:2: the line contains a NUL byte, probably from UTF-16", false},
		{"k\xe4rla:{PLAIN}x", "users:2: not UTF-8", false},
		{"Emil:{PLAIN}x", "users:2: user Emil is listed twice: using line 1", false},
	} {
		u, complaints := ReadUsers([]byte("emil:{PLAIN}geheim\n"+c.line+"\nzoe:{PLAIN}geheim:@admin\n"), "users", lower)
		if len(complaints) != 1 || !strings.Contains(complaints[0].Error(), c.want) {
			t.Errorf("%.60q: got %v, want %s", c.line, complaints, c.want)
		}
		for _, user := range []string{"emil", "zoe"} {
			if _, err := u.Verify(t.Context(), user, "geheim", local); err != nil {
				t.Errorf("%.60q costs %s: %v", c.line, user, err)
			}
		}
		if _, err := u.Verify(t.Context(), "karla", "x", local); (err == nil) != c.in {
			t.Errorf("%.60q: karla: %v", c.line, err)
		}
	}
}

// What locks an account in a shadow file, or in Dovecot's, locks it here, without a complaint.
func TestLocked(t *testing.T) {
	for _, line := range []string{"karla:!:19000:0:99999:7:::", "karla:*:19000:0:99999:7:::", "karla:!!", "karla:!$1$nacl$p.e25RaIowrxIqxpDH8SI/:19000::::::",
		"karla:*LK*:::::::", "karla:{CRYPT}*", "karla:{PLAIN}pw:1000:1000:::: nologin"} {
		u, complaints := ReadUsers([]byte(line+"\nzoe:{PLAIN}geheim\n"), "users", nil)
		if len(complaints) > 0 {
			t.Errorf("%s: %v", line, complaints)
		}
		if _, err := u.Verify(t.Context(), "karla", "pw", local); !errors.Is(err, ErrRejected) || errors.Is(err, ErrUnknownUser) {
			t.Errorf("%s: %v", line, err)
		}
		if len(u.KeyMechs()) != 2 {
			t.Errorf("%s: one locked account takes SCRAM from all: %v", line, u.KeyMechs())
		}
	}
}

// The account of a shadow file ends on its day.
func TestExpiry(t *testing.T) {
	for day, want := range map[string]error{"19500": ErrRejected, "99999": nil, "": nil} {
		u, complaints := ReadUsers([]byte("karla:$1$nacl$p.e25RaIowrxIqxpDH8SI/:19000:0:99999:7::"+day+":\n"), "users", nil)
		if _, err := u.Verify(t.Context(), "karla", "pw", local); !errors.Is(err, want) || len(complaints) > 0 {
			t.Errorf("day %q: %v %v", day, err, complaints)
		}
		if _, err := u.Lookup(t.Context(), "karla", local); !errors.Is(err, want) { // with an app password, a token or a ticket
			t.Errorf("day %q, without a password: %v", day, err)
		}
	}
}

// A name in the file means the same user as at a login; of two lines the one that always worked goes on.
func TestNamesInFile(t *testing.T) {
	u, complaints := ReadUsers([]byte("Karla.Muster:{PLAIN}1\nUWE@example.net:{PLAIN}2\nZoe:{PLAIN}3\nzoe:{PLAIN}4\n"), "users", lower)
	if len(complaints) != 1 || !strings.Contains(complaints[0].Error(), "users:4: user zoe is listed twice: using this line, not line 3") {
		t.Error(complaints)
	}
	for user, password := range map[string]string{"karla.muster": "1", "uwe": "2", "zoe": "4"} {
		if a, err := u.Verify(t.Context(), user, password, local); err != nil || a.Name != user {
			t.Errorf("%s: %+v %v", user, a, err)
		}
	}
}

// An editor that marks, converts or ends lines in its own way changes nothing; a file that becomes empty, or has
// no right line any more, is an accident.
func TestFileVariants(t *testing.T) {
	const text = "karla:{PLAIN}eins:staff\n# Kommentar\nuwe:{PLAIN}zwei\n"
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "users")
	var log bytes.Buffer
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("")
	f, err := OpenFile(path, nil, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil || !strings.Contains(log.String(), "no user in the users file can log in") {
		t.Fatalf("an empty file: %v %s", err, log.String())
	}
	for name, variant := range map[string]string{
		"as it is": text, "marked": "\uFEFF" + text, "of Windows": strings.ReplaceAll(text, "\n", "\r\n"), "of an old Macintosh": strings.ReplaceAll(text, "\n", "\r"),
		"UTF-16": utf16, "trailing blanks": strings.ReplaceAll(text, "\n", " \t\n"), "no last line end": strings.TrimSuffix(text, "\n"),
	} {
		write(variant)
		if err := f.Reload(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		a, err := f.Verify(t.Context(), "karla", "eins", local)
		if b, err2 := f.Verify(t.Context(), "uwe", "zwei", local); err != nil || err2 != nil || !reflect.DeepEqual(a.Groups, []string{"staff"}) || b.Groups != nil {
			t.Errorf("%s: %+v %v, %+v %v", name, a, err, b, err2)
		}
	}
	for broken, want := range map[string]string{"": "is empty", "\r\n \r\n": "is empty", "karla;eins\n": "has no valid line", "kar\x00la:{PLAIN}eins\n": "has no valid line"} {
		write(broken)
		if err := f.Reload(); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), path) {
			t.Errorf("%q: %v", broken, err)
		}
		if _, err := f.Verify(t.Context(), "karla", "eins", local); err != nil {
			t.Errorf("%q locks all out: %v", broken, err)
		}
	}
	write("# Nobody.\n")
	if err := f.Reload(); err != nil || f.current().Len() != 0 {
		t.Errorf("nobody: %v", err)
	}
}

func TestUnusedBytesMayBeInAnyEncoding(t *testing.T) {
	users, complaints := ReadUsers([]byte("# M\xfcller\nkarla:{PLAIN}x:1000:1000:Karla M\xfcller:/home/karla:/bin/sh\n"), "users", lower)
	if users.Len() != 1 || len(complaints) > 0 {
		t.Errorf("%d users: %v", users.Len(), complaints)
	}

	members, complaints := ReadGroups([]byte("b\xfcro:x:12:uwe\n"), "/etc/group", lower)
	if !reflect.DeepEqual(members["uwe"], []string{"b\xfcro"}) || len(complaints) > 0 {
		t.Errorf("groups %q: %v", members, complaints)
	}

	_, kept := NewAppPassword("karla", "B\xfcro", "")
	if p, err := parseAppPassword(kept.String()); err != nil || p.Label != "B\uFFFDro" || p.Digest() != kept.Digest() {
		t.Errorf("app password %v: %v", p, err)
	}
}

func TestGroupsFile(t *testing.T) {
	const text = "\uFEFFstaff:x:10:Karla,j\xf6rg,uwe@example.net\r\nbroken:x\r\n\r\nchöre:\xff:11:karla,x/y\r\nb\xfcro:x:12:uwe\r\n"
	path := filepath.Join(t.TempDir(), "groups")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	g, err := OpenGroups(path, lower, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	if k, u := g.of("karla"), g.of("uwe"); !reflect.DeepEqual(k, []string{"staff", "chöre"}) || !reflect.DeepEqual(u, []string{"staff"}) {
		t.Errorf("%q %q", k, u)
	}
	for _, want := range []string{path + ":2: want name", path + ":1: user", path + ":5: not UTF-8", path + ":4: user x/y could never log in"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("%s is missing in %s", want, log.String())
		}
	}
}

func TestUserLine(t *testing.T) {
	u := User{Account: Account{Name: "a", Groups: []string{"x", "y"}, Admin: true, Proxy: true}, Password: "{PLAIN}p"}
	if u.String() != "a:{PLAIN}p:x,y,@admin,@proxy" {
		t.Error(u.String())
	}
	if back, _, err := ParseUser(" a : {PLAIN}p : x, y,,@admin,@proxy"); err != nil || !reflect.DeepEqual(back, u) {
		t.Errorf("%+v %v", back, err)
	}
}

func TestEditUsers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users")
	steps := []struct {
		edit func() error
		want string
		err  bool
	}{
		{func() error { return SetUser(path, lower, User{Account: Account{Name: "a"}, Password: "{PLAIN}x"}) }, "a:{PLAIN}x\n", false},
		{func() error {
			return SetUser(path, lower, User{Account: Account{Name: "b", Admin: true}, Password: "{PLAIN}y"})
		}, "a:{PLAIN}x\nb:{PLAIN}y:@admin\n", false},
		{func() error { return SetUser(path, lower, User{Account: Account{Name: "a"}, Password: "{PLAIN}z"}) }, "a:{PLAIN}z\nb:{PLAIN}y:@admin\n", false},
		{func() error { return SetUser(path, lower, User{Account: Account{Name: "a:b"}, Password: "{PLAIN}z"}) }, "a:{PLAIN}z\nb:{PLAIN}y:@admin\n", true},
		{func() error { return SetUser(path, lower, User{Account: Account{Name: "#c"}, Password: "{PLAIN}z"}) }, "a:{PLAIN}z\nb:{PLAIN}y:@admin\n", true},
		{func() error { return SetUser(path, lower, User{Account: Account{Name: "c"}, Password: "z"}) }, "a:{PLAIN}z\nb:{PLAIN}y:@admin\n", true},
		{func() error { return RemoveUser(path, lower, "c") }, "a:{PLAIN}z\nb:{PLAIN}y:@admin\n", true},
		{func() error { return SetUser(path, lower, User{Account: Account{Name: " A"}, Password: "{PLAIN}z"}) }, "a:{PLAIN}z\nb:{PLAIN}y:@admin\n", true},
		{func() error { return SetUser(path, lower, User{Account: Account{Name: "A"}, Password: "{PLAIN}w"}) }, "A:{PLAIN}w\nb:{PLAIN}y:@admin\n", false},
		{func() error { return SetUser(path, lower, User{Account: Account{Name: "x/y"}, Password: "{PLAIN}w"}) }, "A:{PLAIN}w\nb:{PLAIN}y:@admin\n", true},
		{func() error { return RemoveUser(path, lower, "a") }, "b:{PLAIN}y:@admin\n", false},
		{func() error { return RemoveUser(path, lower, "b") }, "# Nobody is left.\n", false},
	}
	for i, s := range steps {
		if err := s.edit(); (err != nil) != s.err {
			t.Errorf("step %d: %v", i, err)
		}
		if got, _ := os.ReadFile(path); string(got) != s.want {
			t.Errorf("step %d: file is %q, want %q", i, got, s.want)
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v %v", info.Mode(), err)
	}
}

// An umlaut is one letter or two, as the system likes it that wrote the file.
func TestAccentsInPasswords(t *testing.T) {
	u, _ := ReadUsers([]byte("karla:{PLAIN}gru\u0308n"), "users", nil)
	if _, err := u.Verify(t.Context(), "karla", "gr\u00fcn", local); err != nil {
		t.Error(err)
	}
	if _, err := u.Verify(t.Context(), "karla", "grun", local); !errors.Is(err, ErrRejected) {
		t.Error(err)
	}
}
