// Package transcript reads the terminal sessions that a page of the documentation shows, and compares them with real
// output. "Write a guide" in docs/CONTRIBUTING.md describes the format. lab/e2e runs the commands.
package transcript

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	fence  = "```"
	prompt = "$ "
)

// Kind says what to do in a Step. All but Shown are the names of directives.
type Kind string

// The kinds of steps.
const (
	Shown Kind = "shown" // run a command of a console block, and compare its output
	Run   Kind = "run"   // run a hidden command
	Until Kind = "until" // repeat a hidden command until it succeeds
	File  Kind = "file"  // write a block to a file
	Merge Kind = "merge" // merge a block of YAML into a file
	Scene Kind = "scene" // set up a situation that the test knows by name
)

// A Step is one thing that a page does.
type Step struct {
	Kind Kind
	Line int      // counted from 1
	Text string   // a command, or the name of a file or scene
	Body []string // the shown output, or the lines of the block
	Options

	from, to int // Body is Page.lines[from:to], unless it has been replaced
}

// Options are what directives say about the commands of the next console block.
type Options struct {
	Exit      []int         // statuses that are allowed besides 0
	Input     []string      // answers to prompts
	Interrupt time.Duration // if not 0, Ctrl-C is pressed after this time
}

// A Page is a Markdown document.
type Page struct {
	Playground string // the argument of that directive, or ""
	Steps      []*Step

	lines []string
}

var directive = regexp.MustCompile(`^<!-- ([a-z]+): (.*) -->$`)

// Parse reads a page. Its error names the line of an unknown directive or a malformed block.
func Parse(text string) (*Page, error) {
	p := parser{Page: &Page{lines: strings.Split(text, "\n")}}
	for ; p.at < len(p.lines); p.at++ {
		var err error
		line := p.lines[p.at]
		if match := directive.FindStringSubmatch(line); match != nil {
			err = p.readDirective(match[1], match[2])
		} else if language, opens := strings.CutPrefix(line, fence); opens {
			err = p.readBlock(language)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", p.at+1, err)
		}
	}
	return p.Page, nil
}

type parser struct {
	*Page
	at      int     // index of the current line
	options Options // for the next console block
	file    *Step   // that waits for its block
}

func (p *parser) readDirective(name, argument string) (err error) {
	step := &Step{Kind: Kind(name), Line: p.at + 1, Text: argument}
	switch step.Kind {
	case Run, Until, Scene:
		p.Steps = append(p.Steps, step)
	case File, Merge:
		p.file = step
	case "playground":
		p.Playground = argument
	case "input":
		p.options.Input = append(p.options.Input, argument)
	case "interrupt":
		p.options.Interrupt, err = time.ParseDuration(argument)
	case "exit":
		var status int
		status, err = strconv.Atoi(argument)
		p.options.Exit = append(p.options.Exit, status)
	default:
		return fmt.Errorf("unknown directive %q", name)
	}
	return err
}

// readBlock leaves p.at on the closing fence.
func (p *parser) readBlock(language string) error {
	length := slices.Index(p.lines[p.at+1:], fence)
	if length < 0 {
		return fmt.Errorf("the %s block does not end", language)
	}
	p.at++
	end := p.at + length

	if language == "console" {
		return p.readSession(end)
	}
	if p.file != nil {
		p.file.Body = p.lines[p.at:end]
		p.Steps = append(p.Steps, p.file)
		p.file = nil
	}
	p.at = end
	return nil
}

func (p *parser) readSession(end int) error {
	for p.at < end {
		command, found := strings.CutPrefix(p.lines[p.at], prompt)
		if !found {
			return fmt.Errorf("a console block must begin with %q", prompt)
		}
		step := &Step{Kind: Shown, Line: p.at + 1, Text: command, Options: p.options}
		for p.at++; p.at < end && strings.HasSuffix(step.Text, `\`); p.at++ {
			step.Text += "\n" + p.lines[p.at]
		}

		step.from = p.at
		for p.at < end && !strings.HasPrefix(p.lines[p.at], prompt) {
			p.at++
		}
		step.to = p.at
		step.Body = p.lines[step.from:step.to]
		p.Steps = append(p.Steps, step)
	}

	p.options = Options{}
	return nil
}

// String returns the document, with the present Body of each shown command.
func (p *Page) String() string {
	lines := slices.Clone(p.lines)
	for _, step := range slices.Backward(p.Steps) {
		if step.Kind == Shown {
			lines = slices.Replace(lines, step.from, step.to, step.Body...)
		}
	}
	return strings.Join(lines, "\n")
}

// Pages returns the paths of the pages in dir and its subdirectories that have a console block, by their base names. It
// includes a page that cannot be read, so that its test fails.
func Pages(dir string) map[string]string {
	top, _ := filepath.Glob(filepath.Join(dir, "*.md")) // well formed
	below, _ := filepath.Glob(filepath.Join(dir, "*/*.md"))

	pages := map[string]string{}
	for _, path := range slices.Concat(top, below) {
		text, err := os.ReadFile(path)
		if err != nil || strings.Contains(string(text), "\n"+fence+"console\n") {
			pages[strings.TrimSuffix(filepath.Base(path), ".md")] = path
		}
	}
	return pages
}
