package explore

// SmallConfigs are worlds that are searched completely within seconds.
func SmallConfigs() []Config {
	return []Config{
		{Name: "two: power losses", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 2, Crashes: 2},
		{Name: "two: rule changes", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 1, RuleChanges: 3},
		{Name: "two: a disk is lost", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 1, DiskLosses: 1, RuleChanges: 1},
		{Name: "two: connections break", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 2, Disconnects: 2},
		{Name: "three: a commit", Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1},
		{Name: "coarse, three: elections", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 2},
		{Name: "coarse, three: rule changes", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 1, RuleChanges: 2},
		{Name: "coarse, three: one joins", Nodes: 3, Acks: 2, SyncStandbys: 1, Coarse: true, Epochs: 2, Writes: 1, RuleChanges: 2},
		{Name: "coarse, three: a disk is lost", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 1, DiskLosses: 1, RuleChanges: 1},
		{Name: "coarse, three: promoted by hand", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 2, ExternalPromotions: 1},
		{Name: "coarse, three: catching up", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 2, CatchUps: 1},
		{Name: "coarse, three: a switchover", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 2, Requests: 1},
		{Name: "coarse, four", Nodes: 4, Acks: 2, SyncStandbys: 3, Coarse: true, Epochs: 2, Writes: 1},
		{Name: "lively, two: rule changes", Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Liveness: true, Epochs: 3, Crashes: 1, RuleChanges: 3},
		{Name: "lively, two: four epochs", Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Liveness: true, Epochs: 4, Crashes: 2},
		{Name: "lively, three: a power loss", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Liveness: true, Epochs: 3, Crashes: 1},
		{Name: "lively, three: a disk is lost", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Liveness: true, Epochs: 3, DiskLosses: 1},
	}
}

// AllConfigs are those that make explore searches: the small ones, then others that take longer, or are too large
// to be searched completely.
func AllConfigs() []Config {
	const medium, large = 1_500_000, 4_000_000
	return append(SmallConfigs(),
		Config{Name: "two: three epochs", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 3, Writes: 2, Crashes: 1, MaxStates: large},
		Config{Name: "two: a power loss, rule changes", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 2, Writes: 1, Crashes: 1, RuleChanges: 2, MaxStates: large},
		Config{Name: "two: orders of operators", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 3, Writes: 1, Requests: 2, MaxStates: large},
		Config{Name: "two: promoted by hand", Nodes: 2, Acks: 1, SyncStandbys: 1, Epochs: 3, Writes: 2, ExternalPromotions: 1, MaxStates: large},
		Config{Name: "two: loss accepted", Nodes: 2, Acks: 1, Epochs: 3, Writes: 2, Crashes: 1, LossyFailovers: 1, MaxStates: medium},
		Config{Name: "three: a power loss", Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1, Crashes: 1, MaxStates: large},
		Config{Name: "three: one joins", Nodes: 3, Acks: 2, SyncStandbys: 1, Epochs: 2, Writes: 1, RuleChanges: 1, MaxStates: large},
		Config{Name: "three: one leaves", Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1, RuleChanges: 1, TerminateSenders: true, MaxStates: large},
		Config{Name: "coarse, two: loss accepted", Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Epochs: 3, Writes: 2, Crashes: 1, LossyFailovers: 1},
		Config{Name: "coarse, two: a disk, a rule change", Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Epochs: 3, Writes: 2, Crashes: 1, DiskLosses: 1, RuleChanges: 1},
		Config{Name: "coarse, two: by hand, a power loss", Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Epochs: 3, Writes: 2, Crashes: 1, ExternalPromotions: 1},
		Config{Name: "coarse, two: five epochs", Nodes: 2, Acks: 1, SyncStandbys: 1, Coarse: true, Epochs: 5, Writes: 2, Crashes: 2, MaxStates: large},
		Config{Name: "coarse, three: a power loss", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 1, Crashes: 1, MaxStates: large},
		Config{Name: "coarse, three: catching up, later", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 2, CatchUps: 1, MaxStates: large},
		Config{Name: "coarse, three: catching up, by hand", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 1, CatchUps: 1, ExternalPromotions: 1, MaxStates: large},
		Config{Name: "three: catching up", Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1, CatchUps: 1, MaxStates: large},
		Config{Name: "coarse, three: by hand, later", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 1, ExternalPromotions: 1},
		Config{Name: "coarse, three: by hand, four epochs", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 4, ExternalPromotions: 1, MaxStates: large},
		Config{Name: "coarse, three: by hand, a switchover", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 1, Requests: 1, ExternalPromotions: 1, MaxStates: large},
		Config{Name: "lively, three: rule changes", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Liveness: true, Epochs: 3, RuleChanges: 3},
		Config{Name: "lively, three: promoted by hand", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Liveness: true, Epochs: 3, ExternalPromotions: 1},
		Config{Name: "two: a switchover, one joins", Nodes: 2, Acks: 1, Epochs: 3, Writes: 1, Requests: 1, RuleChanges: 1, MaxStates: large},
		Config{Name: "coarse, three: switchover, change", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 2, Writes: 2, Requests: 1, RuleChanges: 1, MaxStates: large},
		Config{Name: "three: a switchover", Nodes: 3, Acks: 1, SyncStandbys: 2, Epochs: 2, Writes: 1, Requests: 1, MaxStates: large},
		Config{Name: "coarse, three: orders", Nodes: 3, Acks: 1, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 1, Requests: 1, MaxStates: medium},
		Config{Name: "coarse, three: diverged", Nodes: 3, Acks: 2, SyncStandbys: 2, Coarse: true, Epochs: 3, Writes: 3, MaxStates: large},
		Config{Name: "coarse, three: strict", Nodes: 3, Acks: 1, SyncStandbys: 2, Strict: true, Coarse: true, Epochs: 3, Writes: 1, RuleChanges: 2, MaxStates: medium},
		Config{Name: "coarse, four: two acknowledge", Nodes: 4, Acks: 2, SyncStandbys: 3, Coarse: true, Epochs: 3, Writes: 1, MaxStates: medium},
	)
}
