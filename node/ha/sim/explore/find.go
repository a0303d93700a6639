package explore

// Find searches the mutation-testing configurations, each up to bound states, and stops at the first
// violation. It returns the violation prefixed with the configuration's name, the total number of states
// visited, and the shortest counterexample. The trace is nil if there is no violation.
func Find(bound int) (violation string, states int, trace []string) {
	for _, c := range mutationConfigs() {
		c.MaxStates = bound
		r := Search(c)
		states += r.States
		if r.Violation != "" {
			return c.Name + ": " + r.Violation, states, r.Trace
		}
	}
	return "", states, nil
}

// mutationConfigs returns small configurations that each exercise a different fault. Saved traces refer to
// them by name.
func mutationConfigs() []Config {
	return []Config{
		{Name: "two: one joins", Nodes: 2, Acks: 1, Epochs: 2, Writes: 1, RuleChanges: 1},
		{
			Name:  "coarse: external promotion",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 1, ExternalPromotions: 1,
		},
		{Name: "two, a crash", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 1, Crashes: 1},
		{Name: "a switchover", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 1, Requests: 1},
		{Name: "loss accepted", Nodes: 2, Acks: 1, Coarse: true, Epochs: 3, Writes: 2, Crashes: 1, LossyFailovers: 1},
		{
			Name:  "coarse: disk loss",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 1, DiskLosses: 1, RuleChanges: 1,
		},
		{Name: "coarse: three", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 2},
		{
			Name:  "coarse: rule changes",
			Nodes: 3, Acks: 2, SyncStandbys: 1, Coarse: true, Epochs: 3, Writes: 1, RuleChanges: 2,
		},
		{
			Name:  "coarse: three, a crash",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 1, Crashes: 1,
		},
		{
			Name:  "coarse: two",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Epochs: 3, Writes: 2, Crashes: 1, DiskLosses: 1,
		},
		{Name: "coarse: three, three writes", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 3},
		{Name: "three, two acks, one joins", Nodes: 3, Acks: 2, SyncStandbys: 1, Epochs: 2, Writes: 1, RuleChanges: 1},
		{Name: "three, a crash", Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1, Crashes: 1},
		{Name: "a disconnect", Nodes: 3, Acks: 2, SyncStandbys: 2, Epochs: 2, Writes: 1, Disconnects: 1},
	}
}
