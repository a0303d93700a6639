package manifest

import "strings"

// treatment is how the parser handles a field.
type treatment int

const (
	object  treatment = iota // contains other fields
	used                     // read into the cluster
	ignored                  // has no effect in pgctl; setting it is a warning
	refused                  // ignoring it would affect data, access or safety; setting it is an error
)

// field describes one manifest field. Fields drive parsing, spelling suggestions and the documentation test.
type field struct {
	path string
	treatment
	note string                  // ignored and refused fields: the explanation shown to the user
	read func(*reader, *element) // used fields: validates and stores the value

	// For refused fields only.
	evenEmpty bool               // refuse an empty value too
	applies   func(*reader) bool // optional; if it returns false, warn instead
}

const (
	onlyKubernetes = "it applies only to Kubernetes"
	noPooler       = "pgctl does not run a connection pooler yet, and clients would have nothing to connect to"
	noBalancer     = "pgctl does not create load balancers yet; use `pgctl dsn` to connect to the primary"
	noNodePort     = "NodePorts require Kubernetes; use `pgctl dsn` to connect to the primary"
	noRotation     = "passwords are not rotated automatically yet; use `pgctl password NAME USER --rotate`"
	noDisk         = "pgctl uses the host's existing disks"
	ownHugePages   = "PostgreSQL uses the host's huge pages (sysctl vm.nr_hugepages); " +
		"set huge_pages: \"on\" to require them"
	noContainers = "pgctl does not run containers"
	ownTimers    = "pgctl uses its own failover timeouts"
)

// fields is every field of the format, in the order of docs/manifest.md.
var fields = []field{
	{path: "apiVersion", treatment: used, read: (*reader).apiVersion},
	{path: "kind", treatment: used, read: (*reader).kind},
	{path: "metadata", treatment: object},
	{path: "metadata.name", treatment: used, read: (*reader).name},
	{path: "metadata.namespace", treatment: used, read: (*reader).namespace},
	{path: "metadata.labels", treatment: used, read: (*reader).labels},
	{path: "metadata.annotations", treatment: used, read: (*reader).annotations},
	{path: "metadata.uid", treatment: ignored, note: onlyKubernetes},
	{path: "metadata.resourceVersion", treatment: ignored, note: onlyKubernetes},
	{path: "metadata.generation", treatment: ignored, note: onlyKubernetes},
	{path: "metadata.creationTimestamp", treatment: ignored, note: onlyKubernetes},
	{path: "metadata.managedFields", treatment: ignored, note: onlyKubernetes},
	{path: "metadata.ownerReferences", treatment: ignored, note: onlyKubernetes},
	{path: "metadata.finalizers", treatment: ignored, note: onlyKubernetes},
	{path: "metadata.selfLink", treatment: ignored, note: onlyKubernetes},
	{path: "status", treatment: ignored, note: "it is output of the Kubernetes operator, not part of the spec"},

	{path: "spec", treatment: object},
	{path: "spec.teamId", treatment: used, read: (*reader).team},
	{path: "spec.numberOfInstances", treatment: used, read: (*reader).instances},
	{path: "spec.postgresql", treatment: object},
	{path: "spec.postgresql.version", treatment: used, read: (*reader).version},
	{path: "spec.postgresql.parameters", treatment: used, read: (*reader).parameters},
	{path: "spec.patroni", treatment: object},
	{path: "spec.patroni.initdb", treatment: used, read: (*reader).initdb},
	{path: "spec.patroni.pg_hba", treatment: used, read: (*reader).hba},
	{path: "spec.patroni.synchronous_mode", treatment: used, read: (*reader).synchronousMode},
	{path: "spec.patroni.synchronous_mode_strict", treatment: used, read: (*reader).synchronousStrict},
	{path: "spec.patroni.synchronous_node_count", treatment: used, read: (*reader).synchronousCount},
	{path: "spec.patroni.maximum_lag_on_failover", treatment: used, read: (*reader).maximumLag},
	{path: "spec.patroni.ttl", treatment: ignored, note: ownTimers},
	{path: "spec.patroni.loop_wait", treatment: ignored, note: ownTimers},
	{path: "spec.patroni.retry_timeout", treatment: ignored, note: ownTimers},
	{
		path: "spec.patroni.failsafe_mode", treatment: ignored,
		note: "a primary whose standbys acknowledge commits always keeps serving without the Raft quorum",
	},
	{
		path: "spec.patroni.slots", treatment: refused,
		note: "permanent replication slots are not maintained yet, and their consumers would lose data",
	},
	{path: "spec.resources", treatment: object},
	{path: "spec.resources.requests", treatment: object},
	{path: "spec.resources.requests.cpu", treatment: used, read: (*reader).cpuRequest},
	{path: "spec.resources.requests.memory", treatment: ignored, note: "pgctl does not reserve memory"},
	{path: "spec.resources.requests.hugepages-2Mi", treatment: ignored, note: ownHugePages},
	{path: "spec.resources.requests.hugepages-1Gi", treatment: ignored, note: ownHugePages},
	{path: "spec.resources.limits", treatment: object},
	{path: "spec.resources.limits.cpu", treatment: used, read: (*reader).cpuLimit},
	{path: "spec.resources.limits.memory", treatment: used, read: (*reader).memoryLimit},
	{path: "spec.resources.limits.hugepages-2Mi", treatment: ignored, note: ownHugePages},
	{path: "spec.resources.limits.hugepages-1Gi", treatment: ignored, note: ownHugePages},
	{path: "spec.volume", treatment: object},
	{path: "spec.volume.size", treatment: used, read: (*reader).volumeSize},
	{path: "spec.volume.storageClass", treatment: used, read: (*reader).storageClass},
	{path: "spec.volume.selector", treatment: ignored, note: noDisk},
	{path: "spec.volume.type", treatment: ignored, note: noDisk},
	{path: "spec.volume.iops", treatment: ignored, note: noDisk},
	{path: "spec.volume.throughput", treatment: ignored, note: noDisk},
	{path: "spec.volume.subPath", treatment: ignored, note: noDisk},
	{path: "spec.volume.isSubPathExpr", treatment: ignored, note: noDisk},
	{path: "spec.users", treatment: used, read: (*reader).users},
	{path: "spec.databases", treatment: used, read: (*reader).databases},
	{path: "spec.allowedSourceRanges", treatment: used, read: (*reader).allowedSources},

	{path: "spec.pgctl", treatment: object},
	{path: "spec.pgctl.placement", treatment: object},
	{path: "spec.pgctl.placement.dataCenters", treatment: used, read: (*reader).dataCenters},
	{path: "spec.pgctl.placement.hostLabels", treatment: used, read: (*reader).hostLabels},
	{path: "spec.pgctl.durability", treatment: object},
	{path: "spec.pgctl.durability.mode", treatment: used, read: (*reader).mode},
	{path: "spec.pgctl.durability.syncNodes", treatment: used, read: (*reader).syncNodes},
	{path: "spec.pgctl.durability.strict", treatment: used, read: (*reader).strict},
	{path: "spec.pgctl.durability.acrossDataCenters", treatment: used, read: (*reader).acrossDataCenters},
	{path: "spec.pgctl.durability.readFencing", treatment: used, read: (*reader).readFencing},
	{path: "spec.pgctl.instances", treatment: used, read: (*reader).tags},
	{path: "spec.pgctl.archive", treatment: object},
	{path: "spec.pgctl.archive.folder", treatment: used, read: (*reader).archiveDir},

	{
		path: "spec.clone", treatment: refused,
		note: "the cluster would start empty instead of as a clone",
	},
	{
		path: "spec.standby", treatment: refused,
		note: "the cluster would start empty and writable instead of following its source",
	},
	{
		path: "spec.tls", treatment: refused,
		note: "clients would be presented with a different certificate",
	},
	{
		path: "spec.preparedDatabases", treatment: refused, evenEmpty: true,
		note: "its databases, schemas and roles would not be created; use spec.users and spec.databases",
	},
	{path: "spec.streams", treatment: refused, note: "no change events would be streamed"},
	{
		path: "spec.additionalVolumes", treatment: refused,
		note: "the volumes would not be mounted, and their data would be misplaced or lost",
	},
	{path: "spec.usersWithSecretRotation", treatment: refused, note: noRotation},
	{path: "spec.usersWithInPlaceSecretRotation", treatment: refused, note: noRotation},
	{path: "spec.usersIgnoringSecretRotation", treatment: ignored, note: noRotation},
	{path: "spec.enableLogicalBackup", treatment: refused, note: "no logical backups would be taken"},
	{path: "spec.logicalBackupSchedule", treatment: ignored, note: "pgctl does not take logical backups yet"},
	{path: "spec.logicalBackupRetention", treatment: ignored, note: "pgctl does not take logical backups yet"},
	{path: "spec.env", treatment: used, read: (*reader).env},
	{
		path: "spec.envFrom", treatment: ignored,
		note: "pgctl does not use Spilo; WAL archiving or backups configured this way will not run",
	},
	{
		path: "spec.maintenanceWindows", treatment: ignored,
		note: "pgctl has no automatic maintenance yet; restarts happen when a change is applied",
	},

	{path: "spec.enableConnectionPooler", treatment: refused, note: noPooler},
	{path: "spec.enableReplicaConnectionPooler", treatment: refused, note: noPooler},
	{path: "spec.connectionPooler", treatment: refused, note: noPooler, applies: (*reader).poolerEnabled},
	{path: "spec.enableMasterLoadBalancer", treatment: refused, note: noBalancer},
	{path: "spec.enableReplicaLoadBalancer", treatment: refused, note: noBalancer},
	{path: "spec.enableMasterPoolerLoadBalancer", treatment: refused, note: noBalancer},
	{path: "spec.enableReplicaPoolerLoadBalancer", treatment: refused, note: noBalancer},
	{path: "spec.useLoadBalancer", treatment: refused, note: noBalancer},
	{path: "spec.replicaLoadBalancer", treatment: refused, note: noBalancer},
	{path: "spec.enableMasterNodePort", treatment: refused, note: noNodePort},
	{path: "spec.enableReplicaNodePort", treatment: refused, note: noNodePort},
	{path: "spec.enableMasterPoolerNodePort", treatment: refused, note: noNodePort},
	{path: "spec.enableReplicaPoolerNodePort", treatment: refused, note: noNodePort},
	{path: "spec.masterNodePort", treatment: ignored, note: noNodePort},
	{path: "spec.replicaNodePort", treatment: ignored, note: noNodePort},
	{path: "spec.masterPoolerNodePort", treatment: ignored, note: noNodePort},
	{path: "spec.replicaPoolerNodePort", treatment: ignored, note: noNodePort},

	{path: "spec.nodeAffinity", treatment: ignored, note: "use spec.pgctl.placement.hostLabels to select hosts"},
	{path: "spec.tolerations", treatment: ignored, note: onlyKubernetes},
	{path: "spec.topologySpreadConstraints", treatment: ignored, note: "pgctl spreads over data centers and hosts"},
	{path: "spec.schedulerName", treatment: ignored, note: onlyKubernetes},
	{path: "spec.podPriorityClassName", treatment: ignored, note: onlyKubernetes},
	{path: "spec.pod_priority_class_name", treatment: ignored, note: onlyKubernetes},
	{path: "spec.podAnnotations", treatment: ignored, note: onlyKubernetes},
	{path: "spec.livenessProbe", treatment: ignored, note: onlyKubernetes},
	{path: "spec.serviceAnnotations", treatment: ignored, note: onlyKubernetes},
	{path: "spec.masterServiceAnnotations", treatment: ignored, note: onlyKubernetes},
	{path: "spec.replicaServiceAnnotations", treatment: ignored, note: onlyKubernetes},
	{path: "spec.sidecars", treatment: ignored, note: noContainers},
	{path: "spec.initContainers", treatment: ignored, note: noContainers},
	{path: "spec.init_containers", treatment: ignored, note: noContainers},
	{path: "spec.enableShmVolume", treatment: ignored, note: onlyKubernetes},
	{path: "spec.dockerImage", treatment: ignored, note: "the hosts' PostgreSQL packages are used"},
	{path: "spec.spiloRunAsUser", treatment: ignored, note: onlyKubernetes},
	{path: "spec.spiloRunAsGroup", treatment: ignored, note: onlyKubernetes},
	{path: "spec.spiloFSGroup", treatment: ignored, note: onlyKubernetes},
}

// schema indexes the fields by parent path and name.
var schema = func() map[string]map[string]*field {
	sections := map[string]map[string]*field{}
	for i := range fields {
		parent, name := splitPath(fields[i].path)
		if sections[parent] == nil {
			sections[parent] = map[string]*field{}
		}
		sections[parent][name] = &fields[i]
	}
	return sections
}()

func splitPath(path string) (parent, name string) {
	if i := strings.LastIndexByte(path, '.'); i >= 0 {
		return path[:i], path[i+1:]
	}
	return "", path
}
