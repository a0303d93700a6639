package manifest

import (
	"github.com/pgctl/pgctl/model"
)

// section is a group of related manifest fields with the code that reads, encodes and compares them. Each section
// has its own file; placement.go is a minimal example. Any of the functions may be nil.
type section struct {
	// fields lists the paths that the section owns. An object must precede the fields inside it.
	fields []field
	// check runs after the whole document is read, for defaults and validation that involve several fields.
	check func(*reader)
	// encode writes the fields that are not bound, so that reading them restores the same values.
	encode func(*encoder, *model.Cluster)
	// diff records the changes and effects of the fields that have no fixed effect.
	diff func(d *differ, old, new *model.Cluster)
}

// sections lists all sections in the order in which Encode writes them.
var sections = []section{
	headerSection,
	metadataSection,
	scaleSection,
	postgresSection,
	initdbSection,
	hbaSection,
	volumeSection,
	resourcesSection,
	usersSection,
	preparedSection,
	slotsSection,
	secretsSection,
	sourceRangesSection,
	loginsSection,
	listenSection,
	placementSection,
	windowsSection,
	classSection,
	tuningSection,
	durabilitySection,
	unloggedSection,
	tagsSection,
	volumeExtensionSection,
	backupSection,
	archiveCommandSection,
	cloneSection,
	oldRowsSection,
	standbySection,
	migrationSection,
	workersSection,
	pubSubSection,
	logicalBackupSection,
	poolerSection,
	applicationsSection, // needs the pooler's role
	virtualIPsSection,
	unsupportedSection,
}
