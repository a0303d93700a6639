package manifest

import (
	"maps"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/provision/postgres/tuning"
)

// The first four shapes correspond to the reader's methods of the same name.

func text(description string, enum ...string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"string"}, Enum: enum}
}

func scalar(description string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"string", "number", "boolean"}}
}

func integer(description string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"integer"}}
}

func boolean(description string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"boolean"}}
}

func listOf(items *JSONSchema, description string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"array"}, Items: items}
}

func mapOf(values *JSONSchema, description string) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"object"}, Values: values}
}

func record(description string, properties map[string]*JSONSchema) *JSONSchema {
	return &JSONSchema{Description: description, Type: []string{"object"}, Properties: properties}
}

// shapes returns the type and description of every used field, by path. TestSchemaMatchesParser compares them with
// what the parser accepts.
func shapes() map[string]*JSONSchema {
	all := map[string]*JSONSchema{}
	for _, group := range []map[string]*JSONSchema{
		clusterShapes(), roleShapes(), replicationShapes(), backupShapes(), endpointShapes(),
		volumeShapes(),
	} {
		maps.Copy(all, group)
	}
	return all
}

func clusterShapes() map[string]*JSONSchema {
	return map[string]*JSONSchema{
		"apiVersion":           text("", "acid.zalan.do/v1"),
		"kind":                 text("", "postgresql", "Postgresql"),
		"metadata.name":        text("Name of the cluster, unique in the installation"),
		"metadata.namespace":   text("Keeps a manifest of another namespace from replacing this cluster"),
		"metadata.labels":      mapOf(scalar(""), "Stored with the cluster"),
		"metadata.annotations": mapOf(scalar(""), "Stored with the cluster"),

		"spec.teamId":                scalar("Team that owns the cluster"),
		"spec.numberOfInstances":     integer("Primary plus standbys; 0 stops the cluster and keeps its data"),
		"spec.postgresql.version":    scalar("Major version: " + strings.Join(versions, ", ")),
		"spec.postgresql.parameters": mapOf(scalar(""), "PostgreSQL configuration parameters"),
		"spec.patroni.initdb":        mapOf(scalar(""), "Options of initdb, without leading dashes"),

		"spec.resources.requests.cpu": scalar("CPUs reserved for an instance, and its weight, such as 2 or 500m"),
		"spec.resources.limits.cpu":   scalar("CPU limit of an instance, such as 2 or 500m"),

		"spec.resources.requests.memory":   scalar("Memory reserved for an instance on its host, such as 4Gi"),
		tuning.Field:                       text("Workload for which to derive parameters", tuning.Profiles()...),
		"spec.resources.limits.memory":     scalar("Memory limit of an instance, such as 4Gi"),
		"spec.pgctl.placement.dataCenters": listOf(text(""), "Data centers in which instances may run"),
		"spec.pgctl.placement.hostLabels":  mapOf(scalar(""), "Labels that a host must have"),

		windowsPath: listOf(text(""), "When planned restarts may begin, in UTC, such as 01:00-05:00 or Sat:23:00-02:00"),

		"spec.env": listOf(&JSONSchema{}, "Spilo's variables; only some for backups have an effect"),
	}
}

func roleShapes() map[string]*JSONSchema {
	return map[string]*JSONSchema{
		"spec.users":     mapOf(listOf(text(""), "Attributes, such as CREATEDB or NOLOGIN"), "Roles, by name"),
		"spec.databases": mapOf(text("Owner"), "Databases, by name"),
		preparedPath: mapOf(record("", map[string]*JSONSchema{
			"defaultUsers": boolean("Also create login roles for the owner, reader and writer"),
			"extensions":   mapOf(text("Schema"), "Extensions, by name"),
			"schemas": mapOf(record("", map[string]*JSONSchema{
				"defaultRoles": boolean("Create an owner, reader and writer for the schema"),
				"defaultUsers": boolean("Also create login roles for them"),
			}), "Schemas, by name"),
			"secretNamespace": {Description: "Has no effect: secrets belong to the cluster's team", Ignored: true},
		}), "Databases that come with schemas, extensions and roles, by name"),

		"spec.usersWithSecretRotation":        listOf(text(""), "Roles whose rotation creates a new login role"),
		"spec.usersWithInPlaceSecretRotation": listOf(text(""), "Roles whose rotation replaces the password"),
		"spec.usersIgnoringSecretRotation":    listOf(text(""), "Roles whose password is never rotated"),

		"spec.patroni.pg_hba":      listOf(text(""), "Lines that replace the default client rules of pg_hba.conf"),
		"spec.allowedSourceRanges": listOf(text(""), "Networks from which clients may connect, in CIDR notation"),
		"spec.tls.secretName":      text("Secret with the server certificate"),
		"spec.tls.certificateFile": text("Key of the certificate in that secret"),
		"spec.tls.privateKeyFile":  text("Key of the private key in that secret"),
		"spec.tls.caFile":          text("Key of the CA certificate"),
		"spec.tls.caSecretName":    text("Secret with the CA certificate, if it is another"),
	}
}

func replicationShapes() map[string]*JSONSchema {
	const durability = "spec.pgctl.durability."
	return map[string]*JSONSchema{
		"spec.patroni.synchronous_mode":        boolean("false selects lease mode"),
		"spec.patroni.synchronous_mode_strict": boolean("Same as " + durability + "strict"),
		"spec.patroni.synchronous_node_count":  integer("Same as " + durability + "syncNodes"),
		"spec.patroni.maximum_lag_on_failover": integer("Largest lag of a failover candidate in lease mode, in bytes"),

		durability + "mode": text("quorum loses no acknowledged commit; lease replicates asynchronously",
			string(model.Quorum), string(model.Lease)),
		durability + "syncNodes":         integer("Standbys that must acknowledge a commit"),
		durability + "strict":            boolean("Block commits instead of waiting for fewer standbys"),
		durability + "acrossDataCenters": boolean("Commits wait for standbys outside the primary's data center"),
		durability + "readFencing":       boolean("An isolated primary stops serving reads"),

		slotsPath: mapOf(record("", map[string]*JSONSchema{
			"type":     text("physical or logical"),
			"database": text("Database of a logical slot"),
			"plugin":   text("Output plugin of a logical slot"),
		}), "Permanent replication slots, by name"),
		"spec.pgctl.instances": mapOf(record("", map[string]*JSONSchema{
			"noFailover":       boolean("Never promote this instance"),
			"noSync":           boolean("Never wait for this standby"),
			"noLoadBalance":    boolean("Send no read-only clients to this standby"),
			"cloneFrom":        boolean("Prefer this instance as the source of base backups"),
			"replicateFrom":    text("Instance to stream from instead of the primary"),
			"failoverPriority": integer("Higher values are promoted first"),
			"replayDelay":      text("Delay of replay, such as 1h"),
		}), "Settings of single instances, by instance name"),
	}
}

func backupShapes() map[string]*JSONSchema {
	return map[string]*JSONSchema{
		"spec.pgctl.archive.directory": text("Directory for archived WAL, shared by all hosts"),

		backupPath + ".repository":        text("none, s3://BUCKET[/PREFIX], or a directory shared by all hosts"),
		backupPath + ".endpoint":          text("URL of the S3 service"),
		backupPath + ".region":            text("Region of the bucket"),
		backupPath + ".credentialsSecret": text("Secret with the S3 credentials"),
		backupPath + ".encryptionSecret":  text("Secret with the encryption key"),
		backupPath + ".schedule":          text("When to take base backups, in cron syntax"),
		backupPath + ".verifySchedule":    text("When to test a restore, in cron syntax"),
		backupPath + ".keep":              integer("Number of base backups to keep"),
		backupPath + ".keepDays":          integer("Days for which a restore must remain possible"),
		logicalEnabledPath:                boolean("Take logical backups with pg_dumpall"),
		logicalSchedulePath:               text("When to take logical backups, in cron syntax"),
		logicalRetentionPath:              text("How long to keep logical backups, such as 2 weeks"),

		"spec.clone.cluster":   text("Cluster whose data the new cluster starts with"),
		"spec.clone.uid":       scalar("Selects one of several clusters that had that name"),
		"spec.clone.timestamp": scalar("Time up to which to restore, with a zone"),
		"spec.clone.lsn":       scalar("LSN up to which to restore"),

		standbyPath + ".standby_host": scalar("Server to stream from, or a comma-separated list with one primary"),
		standbyPath + ".standby_port": scalar("Its port, or one for each host"),
		standbyPath + ".cluster":      scalar("Cluster whose backup repository to follow instead"),
		standbyPath + ".uid":          scalar("Selects one of several clusters that had that name"),

		standbyPath + ".standby_primary_slot_name": scalar("Replication slot on that server"),
	}
}

func endpointShapes() map[string]*JSONSchema {
	all := map[string]*JSONSchema{
		"spec.enableConnectionPooler":        boolean("Run PgBouncer for the primary"),
		"spec.enableReplicaConnectionPooler": boolean("Run PgBouncer for the standbys"),

		poolerPath + ".numberOfInstances":       integer("Number of PgBouncer processes"),
		poolerPath + ".mode":                    text("", string(model.PoolTransaction), string(model.PoolSession)),
		poolerPath + ".user":                    text("Role with which PgBouncer looks up passwords"),
		poolerPath + ".schema":                  text("Schema of the lookup function"),
		poolerPath + ".maxDBConnections":        integer("Limit on connections to each database"),
		poolerPath + ".resources.requests.cpu":  scalar("CPU weight under contention, such as 500m"),
		poolerPath + ".resources.limits.cpu":    scalar("CPU limit, such as 1"),
		poolerPath + ".resources.limits.memory": scalar("Memory limit, such as 100Mi"),
	}
	for _, s := range model.Services {
		all[loadBalancerPaths[s]] = boolean("Allocate virtual IPs for the " + string(s) + " service")
		all[fixedPath(s)] = listOf(text(""), "Fixed virtual IPs of the "+string(s)+" service")
	}
	return all
}
