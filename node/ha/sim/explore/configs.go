package explore

// SmallConfigs returns configurations that can be searched exhaustively in seconds.
func SmallConfigs() []Config {
	return []Config{
		{Name: "two: power losses", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 2, Crashes: 2},
		{Name: "two: rule changes", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 1, RuleChanges: 3},
		{
			Name:  "two: disk loss",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 1, DiskLosses: 1, RuleChanges: 1,
		},
		{Name: "two: connections break", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 2, Disconnects: 2},
		{Name: "three: a commit", Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1},
		{Name: "coarse, three: elections", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 2},
		{
			Name:  "coarse, three: rule changes",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 1, RuleChanges: 2,
		},
		{
			Name:  "coarse, three: one joins",
			Nodes: 3, Acks: 2, SyncStandbys: 1, Coarse: true, Epochs: 2, Writes: 1, RuleChanges: 2,
		},
		{
			Name:  "coarse, three: disk loss",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 1, DiskLosses: 1, RuleChanges: 1,
		},
		{
			Name:  "coarse, three: external promotion",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 2, ExternalPromotions: 1,
		},
		{
			Name:  "coarse, three: catching up",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 2, CatchUps: 1,
		},
		{
			Name:  "coarse, three: a switchover",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 2, Requests: 1,
		},
		{Name: "coarse, four", Nodes: 4, Acks: 2, SyncStandbys: 3, Coarse: true, Epochs: 2, Writes: 1},
		{
			Name:  "liveness, two: rule changes",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Liveness: true, Epochs: 3, Crashes: 1, RuleChanges: 3,
		},
		{
			Name:  "liveness, two: four epochs",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Liveness: true, Epochs: 4, Crashes: 2,
		},
		{
			Name:  "liveness, three: a power loss",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Liveness: true, Epochs: 3, Crashes: 1,
		},
		{
			Name:  "liveness, three: disk loss",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Liveness: true, Epochs: 3, DiskLosses: 1,
		},
	}
}

// AllConfigs returns the configurations of "make explore": SmallConfigs followed by larger ones, some of
// which stop at their state limit.
//
//nolint:funlen // a table
func AllConfigs() []Config {
	const medium, large = 1_500_000, 4_000_000
	return append(SmallConfigs(),
		Config{
			Name:  "two: three epochs",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 3, Writes: 2, Crashes: 1, MaxStates: large,
		},
		Config{
			Name:  "two: a power loss, rule changes",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 1, Crashes: 1, RuleChanges: 2, MaxStates: large,
		},
		Config{
			Name:  "two: operator requests",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 3, Writes: 1, Requests: 2, MaxStates: large,
		},
		Config{
			Name:  "two: external promotion",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 3, Writes: 2, ExternalPromotions: 1, MaxStates: large,
		},
		Config{
			Name:  "two: loss accepted",
			Nodes: 2, Acks: 1, Epochs: 3, Writes: 2, Crashes: 1, LossyFailovers: 1, MaxStates: medium,
		},
		Config{
			Name:  "three: a power loss",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1, Crashes: 1, MaxStates: large,
		},
		Config{
			Name:  "three: one joins",
			Nodes: 3, Acks: 2, SyncStandbys: 1, Epochs: 2, Writes: 1, RuleChanges: 1, MaxStates: large,
		},
		Config{
			Name:  "three: one leaves",
			Nodes: 3, Acks: 1, SyncStandbys: 2,
			Epochs: 2, Writes: 1, RuleChanges: 1, TerminateSenders: true, MaxStates: large,
		},
		Config{
			Name:  "coarse, two: loss accepted",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Epochs: 3, Writes: 2, Crashes: 1, LossyFailovers: 1,
		},
		Config{
			Name:  "coarse, two: disk loss, a rule change",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true,
			Epochs: 3, Writes: 2, Crashes: 1, DiskLosses: 1, RuleChanges: 1,
		},
		Config{
			Name:  "coarse, two: external promotion, a power loss",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Epochs: 3, Writes: 2, Crashes: 1, ExternalPromotions: 1,
		},
		Config{
			Name:  "coarse, two: five epochs",
			Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Epochs: 5, Writes: 2, Crashes: 2, MaxStates: large,
		},
		Config{
			Name:  "coarse, three: a power loss",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 1, Crashes: 1, MaxStates: large,
		},
		Config{
			Name:  "coarse, three: catching up, three epochs",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 2, CatchUps: 1, MaxStates: large,
		},
		Config{
			Name:  "coarse, three: catching up, external promotion",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true,
			Epochs: 3, Writes: 1, CatchUps: 1, ExternalPromotions: 1, MaxStates: large,
		},
		Config{
			Name:  "three: catching up",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1, CatchUps: 1, MaxStates: large,
		},
		Config{
			Name:  "coarse, three: external promotion, three epochs",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 1, ExternalPromotions: 1,
		},
		Config{
			Name:  "coarse, three: external promotion, four epochs",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 4, ExternalPromotions: 1, MaxStates: large,
		},
		Config{
			Name:  "coarse, three: external promotion, a switchover",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true,
			Epochs: 3, Writes: 1, Requests: 1, ExternalPromotions: 1, MaxStates: large,
		},
		Config{
			Name:  "liveness, three: rule changes",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Liveness: true, Epochs: 3, RuleChanges: 3,
		},
		Config{
			Name:  "liveness, three: external promotion",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Liveness: true, Epochs: 3, ExternalPromotions: 1,
		},
		Config{
			Name:  "two: a switchover, one joins",
			Nodes: 2, Acks: 1, Epochs: 3, Writes: 1, Requests: 1, RuleChanges: 1, MaxStates: large,
		},
		Config{
			Name:  "coarse, three: switchover, change",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true,
			Epochs: 2, Writes: 2, Requests: 1, RuleChanges: 1, MaxStates: large,
		},
		Config{
			Name:  "three: a switchover",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1, Requests: 1, MaxStates: large,
		},
		Config{
			Name:  "coarse, three: operator requests",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 1, Requests: 1, MaxStates: medium,
		},
		Config{
			Name:  "coarse, three: diverged",
			Nodes: 3, Acks: 2, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 3, MaxStates: large,
		},
		Config{
			Name:  "coarse, three: strict",
			Nodes: 3, Acks: 1, SyncStandbys: 2, Strict: true, Coarse: true,
			Epochs: 3, Writes: 1, RuleChanges: 2, MaxStates: medium,
		},
		Config{
			Name:  "coarse, four: two acks",
			Nodes: 4, Acks: 2, SyncStandbys: 3, Coarse: true, Epochs: 3, Writes: 1, MaxStates: medium,
		},
	)
}
