package top

import (
	"cmp"
	"context"
	"fmt"

	"github.com/gdamore/tcell/v2"
	"github.com/rivo/tview"
)

const dialogPage = "dialog"

// popUp shows text until the user presses Escape, Enter or q.
func (s *screen) popUp(text string) {
	view := tview.NewTextView().SetText(cmp.Or(text, "There are no standbys, slots, vacuums or statements to show."))
	view.SetBorder(true).SetBorderColor(tcell.ColorDefault).SetTitleColor(tcell.ColorDefault).SetTitle(" esc to close ")
	view.SetInputCapture(func(event *tcell.EventKey) *tcell.EventKey {
		if event.Key() == tcell.KeyEscape || event.Key() == tcell.KeyEnter || event.Rune() == 'q' {
			s.pages.RemovePage(dialogPage)
			return nil
		}
		return event
	})
	s.pages.AddPage(dialogPage, view, true, true)
}

// search filters the table as the user types. Enter keeps the filter and Escape clears it.
func (s *screen) search() {
	input := tview.NewInputField().SetLabel("search: ").SetLabelStyle(tcell.StyleDefault).
		SetFieldStyle(tcell.StyleDefault).SetText(s.view.Search)
	input.SetChangedFunc(func(text string) {
		s.view.Search = text
		s.render()
	})
	input.SetDoneFunc(func(key tcell.Key) {
		if key == tcell.KeyEscape {
			input.SetText("")
		}
		s.layout.RemoveItem(input)
		s.app.SetFocus(s.table)
	})

	s.layout.AddItem(input, 1, 0, false)
	s.app.SetFocus(input)
}

// confirm asks before it signals the selected process. action is as for client.Client.SignalProcess.
func (s *screen) confirm(action, verb string) {
	if s.target.At != "" {
		s.notice = "the display is paused and the process may have moved on; press l for live data first"
		return
	}
	e, ok := s.selected()
	if !ok {
		return
	}

	const maxQuery = 200
	instance := s.sample.Instance
	question := fmt.Sprintf("%s process %d of %s (user %s)?\n\n%.*s", verb, e.PID, printable(instance), orAbsent(e.User),
		maxQuery, printable(e.Query))
	modal := tview.NewModal().SetText(tview.Escape(question)).SetTextColor(tcell.ColorWhite).
		SetButtonStyle(tcell.StyleDefault).SetButtonActivatedStyle(tcell.StyleDefault.Reverse(true)).
		AddButtons([]string{"No", "Yes"})

	modal.SetDoneFunc(func(_ int, answer string) {
		s.pages.RemovePage(dialogPage)
		if answer != "Yes" {
			return
		}

		s.wg.Go(func() {
			ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
			defer cancel()
			result, err := s.client.SignalProcess(ctx, instance, e.Process, action)
			if err != nil {
				result.Message = err.Error()
			}
			s.post(func() {
				s.notice = printable(result.Message)
				s.render()
			})
		})
	})
	s.pages.AddPage(dialogPage, modal, true, true)
}
