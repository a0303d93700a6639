package manifest

// unsupportedSection covers the remaining postgres-operator fields, which pgctl ignores or refuses.
var unsupportedSection = section{
	fields: []field{
		{path: "spec.patroni.ttl", treatment: ignored, note: ownTimers},
		{path: "spec.patroni.loop_wait", treatment: ignored, note: ownTimers},
		{path: "spec.patroni.retry_timeout", treatment: ignored, note: ownTimers},
		{
			path: "spec.patroni.failsafe_mode", treatment: ignored,
			note: "a primary whose standbys acknowledge commits always keeps serving without the Raft quorum",
		},
		{path: "spec.streams", treatment: refused, note: "no change events would be streamed"},
		use("spec.env", (*reader).env, listOf(&JSONSchema{}, "Spilo's variables; only some for backups have an effect")),
		{
			path: "spec.envFrom", treatment: ignored,
			note: "pgctl does not use Spilo; WAL archiving or backups configured this way will not run",
		},

		{path: "spec.useLoadBalancer", treatment: refused, note: "it is now spec.enableMasterLoadBalancer"},
		{path: "spec.replicaLoadBalancer", treatment: refused, note: "it is now spec.enableReplicaLoadBalancer"},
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
	},
}
