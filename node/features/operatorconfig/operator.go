package operatorconfig

import (
	"path"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/model"
)

// sections are the objects into which an OperatorConfiguration groups its keys.
var sections = []string{
	"users", "major_version_upgrade", "kubernetes", "postgres_pod_resources", "patroni", "timeouts", "load_balancer",
	"aws_or_gcp", "logical_backup", "debug", "teams_api", "logging_rest_api", "connection_pooler", "scalyr",
}

// group is a set of the operator's keys that pgctl does not act on. A feature that declares one takes it over.
type group struct {
	note     string // completes "no effect, because"
	patterns string // for path.Match, separated by white space
	refused  bool   // a value other than "" or false is an error, because users would rely on it for their data
}

var groups = []group{
	{
		note: "pgctl would not archive there", refused: true,
		patterns: `wal_s3_bucket wal_gs_bucket wal_az_storage_account`,
	},
	{
		note: "pgctl would not protect clusters from deletion by it", refused: true,
		patterns: `delete_annotation_date_key delete_annotation_name_key`,
	},
	{
		note: "these keys concern only Kubernetes or the operator's process",
		patterns: `additional_pod_capabilities additional_secret_mount* api_port cluster_domain cluster_history_entries
			cluster_labels cluster_name_label connection_pooler_image crd_categories custom_*_annotations debug_logging
			docker_image downscaler_annotations enable_crd_* enable_cross_namespace_secret enable_ebs_gp3_migration*
			enable_finalizers enable_init_containers enable_lazy_spilo_upgrade enable_*_node_port
			enable_owner_references enable_persistent_volume_claim_deletion enable_pgversion_env_var enable_pod_*
			enable_readiness_probe enable_secrets_deletion enable_shm_volume enable_sidecars enable_spilo_* etcd_host
			external_traffic_policy ignore_*_annotation_key ignored_annotations inherited_annotations inherited_labels
			kube_iam_role irsa_role_arn kubernetes_use_configmaps liveness_probe master_pod_move_timeout
			node_readiness_label* patroni_api_check_* pdb_* persistent_volume_claim_retention_policy pod_*
			ready_wait_* repair_period resource_check_* resync_period ring_log_lines scalyr_*
			set_memory_request_to_limit share_pgsocket_with_sidecars sidecars sidecar_docker_images spilo_*
			storage_resize_mode toleration watched_namespace`,
	},
	{
		note: "pgctl takes this only from each manifest",
		patterns: `connection_pooler_* default_cpu_* default_memory_* enable_*_load_balancer max_cpu_request
			max_memory_request min_cpu_limit min_memory_limit max_instances min_instances`,
	},
	{
		note:     "logical backups run on the cluster's hosts and go to its backup repository",
		patterns: `logical_backup_*`,
	},
	{
		note:     "pgctl's behavior is fixed",
		patterns: `enable_database_access enable_patroni_failsafe_mode replication_username super_username`,
	},
	{
		note: "pgctl does not have the feature",
		patterns: `aws_region enable_team_id_clustername_prefix enable_team_member_deprecation
			gcp_credentials log_s3_bucket
			major_version_upgrade_* minimal_major_version target_major_version *_legacy_dns_name_format
			*_dns_old_name_format role_deletion_suffix`,
	},
}

func groupOf(key string) (group, bool) {
	for _, g := range groups {
		for pattern := range strings.FieldsSeq(g.patterns) {
			if ok, _ := path.Match(pattern, key); ok { // the patterns are well formed
				return g, true
			}
		}
	}
	return group{}, false
}

func (g group) check(key string, value []byte) error {
	if g.refused && !slices.Contains([]string{`""`, "null", "false"}, string(value)) {
		return model.Invalid(key, "is not supported: %s", g.note).WithHint("remove the key to continue")
	}
	return nil
}
