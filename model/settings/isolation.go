package settings

// IsolateClusters tells whether new clusters get an OS user of their own.
var IsolateClusters = Key[bool]{
	Name: "isolate_clusters", Default: true,
	Doc: "Give new clusters an OS user and sandbox of their own",
}
