// Command cmd model-checks the failover protocol and exits with status 1 on a violation. Run it with "make
// explore".
package main

import (
	"fmt"
	"os"

	"github.com/pgctl/pgctl/node/ha/sim/explore"
)

func main() {
	configs, states, complete, violations := 0, 0, 0, 0
	for _, c := range explore.AllConfigs() {
		r := explore.Search(c)
		fmt.Println(r)
		configs, states = configs+1, states+r.States
		if r.Complete {
			complete++
		}
		if r.Violation != "" {
			violations++
		}
		for _, line := range r.Trace {
			fmt.Println("   ", line)
		}
	}
	fmt.Printf("%d configurations (%d complete), %d states, %d violations\n", configs, complete, states, violations)
	if violations > 0 {
		os.Exit(1)
	}
}
