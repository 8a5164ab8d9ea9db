// Package manual hands out the commands of the pages in docs, so that tests type what readers would.
package manual

import (
	"fmt"
	"os"
	"strings"
)

// Page is a page of the manual: the blocks of commands below each heading.
type Page struct {
	path     string
	headings []string            // in their order
	blocks   map[string][]string // by heading, in their order
}

// Read reads the blocks of a page: lines that are indented by four blanks. Fenced blocks show files or output.
func Read(path string) (*Page, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	p := &Page{path: path, blocks: map[string][]string{}}
	heading, block, margin := "", "", ""
	end := func() {
		if block != "" {
			p.blocks[heading] = append(p.blocks[heading], strings.TrimRight(block, "\n")+"\n")
		}
		block = ""
	}
	fenced := false
	for line := range strings.Lines(string(text)) {
		code, indented := strings.CutPrefix(line, "    ")
		switch {
		case strings.HasPrefix(strings.TrimSpace(line), "```"):
			end()
			fenced = !fenced
		case fenced:
		case indented:
			if block == "" { // a block in a numbered step is indented further
				margin = code[:len(code)-len(strings.TrimLeft(code, " "))]
			}
			block += strings.TrimPrefix(code, margin)
		case strings.TrimSpace(line) == "":
			if block != "" {
				block += "\n"
			}
		default:
			end()
			if strings.HasPrefix(line, "#") {
				heading = strings.TrimSpace(strings.TrimLeft(line, "#"))
				p.headings = append(p.headings, heading)
			}
		}
	}
	end()
	return p, nil
}

// Take returns the next block below a heading that nobody has taken yet.
func (p *Page) Take(heading string) (string, error) {
	blocks := p.blocks[heading]
	if len(blocks) == 0 {
		return "", fmt.Errorf("%s: no more commands below %q", p.path, heading)
	}
	p.blocks[heading] = blocks[1:]
	return blocks[0], nil
}

// Left are the blocks that nobody has taken.
func (p *Page) Left() (left []string) {
	for _, heading := range p.headings {
		for _, block := range p.blocks[heading] {
			left = append(left, fmt.Sprintf("%s, %s:\n%s", p.path, heading, block))
		}
	}
	return left
}
