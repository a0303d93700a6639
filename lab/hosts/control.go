package hosts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"
)

const (
	controlSocket  = "router.sock"
	controlTimeout = 5 * time.Second
)

// request is what a command tells the router; the answer is a text, empty when it was done.
type request struct {
	Action  string        `json:"do"`             // ask, reset, delay, lose, cut, hold, release
	Host    netip.Addr    `json:"host,omitzero"`  // whose packets are held
	From    string        `json:"from,omitempty"` // data centers: where the packets come from
	To      string        `json:"to,omitempty"`   // and where they go
	Delay   time.Duration `json:"delay,omitempty"`
	Jitter  time.Duration `json:"jitter,omitempty"`
	Percent float64       `json:"percent,omitempty"`
}

// serve answers commands on a socket, until that is closed.
func (r *router) serve(path string) (net.Listener, error) {
	_ = os.Remove(path) // of a router that was killed
	socket, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}
	go func() {
		for {
			conn, err := socket.Accept()
			if err != nil {
				return
			}
			go r.handle(conn)
		}
	}()
	return socket, nil
}

func (r *router) handle(conn net.Conn) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(controlTimeout))
	var req request
	err := json.NewDecoder(conn).Decode(&req)
	if err == nil {
		err = r.apply(req)
	}
	text := ""
	if err != nil {
		text = err.Error()
	}
	_ = json.NewEncoder(conn).Encode(text) // who asked is gone otherwise
}

// apply changes links: one, or all of them. A packet that is under way arrives as it would have, unless
// its link is cut.
func (r *router) apply(req request) error {
	var change func(*linkFaults)
	switch req.Action {
	case "ask":
		return nil
	case "reset":
		r.change(func(l *linkFaults) { *l = linkFaults{} })
		return nil
	case "hold":
		r.held.hold(req.Host)
		return nil
	case "release":
		r.held.release(req.Host)
		return nil
	case "lose":
		r.change(func(l *linkFaults) { l.loss = req.Percent })
		return nil
	case "delay":
		change = func(l *linkFaults) { l.delay, l.jitter = req.Delay, req.Jitter }
	case "cut":
		change = func(l *linkFaults) { l.cut = true }
	default:
		return fmt.Errorf("the router does not know %q", req.Action)
	}
	from, to := slices.Index(r.sites, req.From), slices.Index(r.sites, req.To)
	if from < 0 || to < 0 || from == to {
		return fmt.Errorf("there is no link from %q to %q: the data centers are %v", req.From, req.To, r.sites)
	}
	r.lines[from][to].change(change)
	return nil
}

func (r *router) change(update func(*linkFaults)) {
	for _, row := range r.lines {
		for _, l := range row {
			l.change(update)
		}
	}
}

func (l *line) change(update func(*linkFaults)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	update(&l.faults)
}

// callRouter sends a command to the router.
func (l *Lab) callRouter(ctx context.Context, req request) error {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", l.file(controlSocket))
	if err != nil {
		return fmt.Errorf("the router does not answer: %w", err)
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	var failure string
	if err := errors.Join(json.NewEncoder(conn).Encode(req), json.NewDecoder(conn).Decode(&failure)); err != nil {
		return err
	}
	if failure != "" {
		return errors.New(failure)
	}
	return nil
}
