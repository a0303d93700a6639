package top

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gdamore/tcell/v2"
	"github.com/rivo/tview"

	"github.com/pgctl/pgctl/api"
	"github.com/pgctl/pgctl/api/client"
	"github.com/pgctl/pgctl/api/pgview"
	"github.com/pgctl/pgctl/model"
)

const (
	refreshInterval = time.Second
	requestTimeout  = 15 * time.Second
	keys            = "q quit  space pause  ←→ second  [] minute  l live  tab instance  s sort  a all  / search  " +
		"enter details  m more  c cancel  k terminate"
)

var travelKeys = map[string]time.Duration{
	"Left": -time.Second, "Right": time.Second, "[": -time.Minute, "]": time.Minute,
}

// screen is the interactive display. Its fields belong to tview's event loop.
type screen struct {
	ctx    context.Context
	client *client.Client
	wg     sync.WaitGroup

	app    *tview.Application
	tty    tcell.Screen
	pages  *tview.Pages
	layout *tview.Flex
	header *tview.TextView
	table  *tview.Table
	footer *tview.TextView

	target  Target // At is empty while live
	view    View
	sample  pgview.Sample
	poolers []api.PoolerUse
	entries []entry
	loading context.CancelFunc // of the request in flight, if any
	failure string             // of the last request
	notice  string             // result of the last action
}

// Run takes over the terminal and displays target until the user quits or ctx is canceled. It returns the client's
// error if the first sample fails, and model.CodeInvalid if the terminal is unusable. Later failures of requests are
// displayed.
func Run(ctx context.Context, c *client.Client, target Target, view View) error {
	first, err := c.Sample(ctx, target.Instance, target.At)
	if err != nil {
		return err
	}

	tty, err := tcell.NewScreen()
	if err == nil {
		err = tty.Init()
	}
	if err != nil {
		return model.Errorf(model.CodeInvalid, "cannot use the terminal: %w", err).WithHint("use --once")
	}

	ctx, cancel := context.WithCancel(ctx)
	s := &screen{ctx: ctx, client: c, tty: tty, target: target, view: view}
	defer s.wg.Wait()
	defer cancel()

	s.build()
	s.show(first, nil)
	s.wg.Go(func() {
		ticker := time.NewTicker(refreshInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				_ = tty.PostEvent(tcell.NewEventKey(tcell.KeyCtrlC, 0, tcell.ModNone)) // fails if it has ended already
				return
			case <-ticker.C:
				s.post(s.refresh)
			}
		}
	})
	return s.app.Run()
}

// initialized keeps tview from initializing a screen a second time; it would ignore the error.
type initialized struct{ tcell.Screen }

func (initialized) Init() error { return nil }

func (s *screen) build() {
	tview.Styles.PrimitiveBackgroundColor = tcell.ColorDefault
	tview.Styles.PrimaryTextColor = tcell.ColorDefault

	s.header = tview.NewTextView().SetDynamicColors(true).SetWrap(false)
	s.footer = tview.NewTextView().SetWordWrap(true)
	s.table = tview.NewTable().SetSelectable(true, false).SetFixed(1, 1).
		SetSelectedStyle(tcell.StyleDefault.Reverse(true))
	s.table.SetInputCapture(s.handleKey)

	s.layout = tview.NewFlex().SetDirection(tview.FlexRow).
		AddItem(s.header, 0, 0, false).AddItem(s.table, 0, 1, true).AddItem(s.footer, 2, 0, false)
	s.pages = tview.NewPages().AddPage("main", s.layout, true, true)
	s.app = tview.NewApplication().SetScreen(initialized{s.tty}).SetRoot(s.pages, true)
}

// post runs f in the event loop and redraws. QueueUpdate never returns once the loop has ended, so post does not wait
// for it beyond the end of the display.
func (s *screen) post(f func()) {
	done := make(chan struct{})
	go func() {
		s.app.QueueUpdateDraw(f)
		close(done)
	}()
	select {
	case <-done:
	case <-s.ctx.Done():
	}
}

func (s *screen) refresh() {
	if s.target.At == "" && s.loading == nil {
		s.load()
	}
}

// load requests the sample of the current target, replacing any request in flight.
func (s *screen) load() {
	s.abortLoad()
	ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
	s.loading = cancel
	target := s.target
	findPrimary := target.PrimaryOf != "" && target.At == "" && (s.failure != "" || !isRunningPrimary(s.sample))

	s.wg.Go(func() {
		moved := false
		if findPrimary {
			if current, err := Resolve(ctx, s.client, client.ClusterPrefix+target.PrimaryOf, ""); err == nil {
				moved = current.Instance != target.Instance
				target = current
			}
		}

		poolers := target.Poolers(ctx, s.client)
		sample, err := s.client.Sample(ctx, target.Instance, target.At)
		s.post(func() {
			if ctx.Err() != context.Canceled {
				s.abortLoad()
				if moved {
					s.target = target
					s.notice = printable(target.Instance) + " is the primary now"
				}
				s.poolers = poolers
				s.show(sample, err)
			}
		})
	})
}

func isRunningPrimary(s pgview.Sample) bool {
	return s.Status == pgview.StatusRunning && s.Postgres != nil && s.Postgres.Role == "primary"
}

func (s *screen) abortLoad() {
	if s.loading != nil {
		s.loading()
		s.loading = nil
	}
}

// show displays the result of a request. After a failure the last sample stays, with the error above it.
func (s *screen) show(sample pgview.Sample, err error) {
	s.failure = ""
	if err != nil {
		s.failure = "! " + printable(err.Error()) + "\n"
	} else {
		s.sample = sample
		if _, err := model.ParseZonedTime(s.target.At, "at"); err != nil && s.target.At != "" {
			s.target.At = sample.Time.Format(time.RFC3339Nano) // a duration would keep moving
		}
	}
	s.render()
}

func (s *screen) render() {
	mode := "live"
	if s.target.At != "" {
		mode = "paused"
	} else if s.failure != "" {
		mode = "last known"
	}
	mode += ", by " + s.view.Sort
	if s.view.Search != "" {
		mode += ", matching " + printable(s.view.Search)
	}

	text := fmt.Sprintf("[::b]%s[::-] (%s)\n[red]%s[-]%s", tview.Escape(title(s.sample)), tview.Escape(mode),
		tview.Escape(s.failure+problems(s.sample)), tview.Escape(summary(s.sample, s.poolers)))
	s.header.SetText(text)
	s.layout.ResizeItem(s.header, strings.Count(text, "\n")+1, 0)
	s.footer.SetText(keys)
	if s.notice != "" {
		s.footer.SetText(s.notice)
	}

	selected, _ := s.selected()
	s.entries = s.view.entries(s.sample.Processes)
	s.table.Clear()
	for column, name := range processColumns {
		s.table.SetCell(0, column, tview.NewTableCell(name).SetSelectable(false).SetAttributes(tcell.AttrBold))
	}
	for n, e := range s.entries {
		color := tcell.ColorDefault
		if len(e.BlockedBy) > 0 {
			color = tcell.ColorRed
		} else if e.blocks {
			color = tcell.ColorOlive
		}
		for column, cell := range e.cells() {
			s.table.SetCell(n+1, column, tview.NewTableCell(tview.Escape(cell)).SetTextColor(color))
		}
		if e.PID == selected.PID { // the selection follows its process
			s.table.Select(n+1, 0)
		}
	}
}

func (s *screen) selected() (entry, bool) {
	if row, _ := s.table.GetSelection(); row >= 1 && row <= len(s.entries) {
		return s.entries[row-1], true
	}
	return entry{}, false
}

// next returns the element that follows current, or the first.
func next(list []string, current string) string {
	return list[(slices.Index(list, current)+1)%len(list)]
}

func (s *screen) handleKey(event *tcell.EventKey) *tcell.EventKey {
	key := event.Name()
	if event.Key() == tcell.KeyRune {
		key = string(event.Rune())
	}
	s.notice = ""

	switch key {
	case "q":
		s.app.Stop()
	case "Left", "Right", "[", "]":
		s.travel(travelKeys[key])
	case " ", "l":
		s.abortLoad()
		if s.target.At == "" && key == " " {
			s.target.At = s.sample.Time.Format(time.RFC3339Nano)
		} else {
			s.target.At = ""
			s.load()
		}
	case "Tab":
		s.target.Instance = next(s.target.Instances, s.target.Instance)
		s.target.PrimaryOf = ""
		s.load()
	case "s":
		s.view.Sort = next(Orders(), s.view.Sort)
	case "a":
		s.view.All = !s.view.All
	case "/":
		s.search()
	case "m":
		s.popUp(strings.TrimPrefix(pools(s.poolers)+statistics(s.sample.Postgres), "\n"))
	case "Enter":
		if e, ok := s.selected(); ok {
			s.popUp(details(e))
		}
	case "c":
		s.confirm("cancel", "Cancel the query of")
	case "k":
		s.confirm("terminate", "Terminate")
	default:
		return event
	}

	s.render()
	return nil
}

// travel moves through the history. Samples are not exactly a second apart, so it aims between two of them.
func (s *screen) travel(by time.Duration) {
	at, err := model.ParseZonedTime(s.target.At, "at")
	if err != nil || at.Equal(s.sample.Time) {
		at = s.sample.Time.Add(refreshInterval / 2)
	}
	s.target.At = at.Add(by).Format(time.RFC3339Nano)
	s.load()
}
