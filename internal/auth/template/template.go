// Package template fills names of users into filters, queries and names. The letters are Dovecot's, which
// operators know: %u the name, %n without its domain, %d the domain, %s the protocol, %% a percent sign.
package template

import (
	"fmt"
	"slices"
	"strings"
)

// Template is a text with places for values.
type Template struct {
	texts   []string // one more than letters
	letters []byte
}

// Values are what stands in the places, by letter.
type Values map[byte]string

// long are the names of Dovecot 2.4, with spaces between the words.
var long = map[string]byte{
	"user": 'u', "user | lower": 'u', "user|lower": 'u', "user | username": 'n', "user|username": 'n', "username": 'n',
	"user | username | lower": 'n', "user | domain": 'd', "user|domain": 'd', "domain": 'd', "user | domain | lower": 'd',
	"protocol": 's', "service": 's',
}

// Parse reads a template. Letters beside u, n, d and s are known if more names them.
func Parse(text, more string) (Template, error) {
	var t Template
	var b strings.Builder
	for i := 0; i < len(text); i++ {
		if text[i] != '%' {
			b.WriteByte(text[i])
			continue
		}
		if i++; i == len(text) {
			return t, fmt.Errorf("%q ends with a single %%: write %%%% for a percent sign", text)
		}
		if name, rest, ok := strings.Cut(text[i:], "}"); ok && strings.HasPrefix(name, "{") {
			letter, ok := long[strings.Join(strings.Fields(name[1:]), " ")]
			if !ok {
				return t, fmt.Errorf("%%%s} is unknown: use %%{user}, %%{user | username}, %%{user | domain} or %%{protocol}", name)
			}
			t.texts, t.letters = append(t.texts, b.String()), append(t.letters, letter)
			b.Reset()
			i = len(text) - len(rest) - 1
			continue
		}
		if text[i] == 'L' && i+1 < len(text) { // in lower case, as all names are here
			i++
		}
		switch letter := text[i]; {
		case letter == '%':
			b.WriteByte('%')
		case strings.IndexByte("unds"+more, letter) >= 0:
			t.texts, t.letters = append(t.texts, b.String()), append(t.letters, letter)
			b.Reset()
		default:
			return t, fmt.Errorf("%%%c is unknown: use %%u (name), %%n (without domain), %%d (domain), %%s (protocol)%s or %%%%", letter, others(more))
		}
	}
	t.texts = append(t.texts, b.String())
	return t, nil
}

func others(more string) string {
	text := ""
	for _, letter := range more {
		text += fmt.Sprintf(", %%%c", letter)
	}
	return text
}

// For returns the values for a user.
func For(user, protocol string) Values {
	// Cyrus: libsasl splits at the last "@".
	name, domain, _ := strings.CutLast(user, "@")
	return Values{'u': user, 'n': name, 'd': domain, 's': protocol}
}

// Whole lets %n be the whole name where it has a domain and nothing asks for that: alice@elsewhere.example, whom a token names, is
// not the alice who is here.
func (v Values) Whole() Values {
	if v['d'] != "" {
		v['n'] = v['u']
	}
	return v
}

// NoDomain is a domain that no user has (RFC 2606).
const NoDomain = "no-such-domain.invalid"

// Probe returns the same name in NoDomain. If a filter or query finds that, it does not compare the domain, which its
// text cannot show: %d may be in one branch of an OR, or only in a column. ok is false if there is nothing to find
// out: the name has no domain, or one that the operator has listed ("*" is any).
func (v Values) Probe(listed []string) (name string, ok bool) {
	trusted := func(domain string) bool { return domain == "*" || strings.EqualFold(domain, v['d']) }
	return v['n'] + "@" + NoDomain, v['d'] != "" && !slices.ContainsFunc(listed, trusted)
}

// Fill writes the text with the values in their places, each as escape writes it.
func (t Template) Fill(v Values, escape func(string) string) string {
	var b strings.Builder
	for i, letter := range t.letters {
		b.WriteString(t.texts[i])
		b.WriteString(escape(v[letter]))
	}
	if len(t.texts) > 0 {
		b.WriteString(t.texts[len(t.texts)-1])
	}
	return b.String()
}

// Uses reports whether a letter has a place.
func (t Template) Uses(letter byte) bool { return strings.IndexByte(string(t.letters), letter) >= 0 }
