package manifest

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

// maxPubSub limits the publications of a cluster, and its subscriptions. Their reports travel in heartbeats.
const maxPubSub = 10

// pubSubSection covers publications and subscriptions.
var pubSubSection = section{
	fields: []field{
		use(model.PublicationsField, (*reader).publications, mapOf(record("", map[string]*JSONSchema{
			"database": text("Database of the tables"),
			"tables":   listOf(text(""), "Each is SCHEMA.TABLE, or TABLE in schema public"),
		}), "Up to 10 publications for logical replication, by name")),
		use(model.SubscriptionsField, (*reader).subscriptions, mapOf(record("", map[string]*JSONSchema{
			"database":       text("Database that receives the rows"),
			"publication":    text("Name of the publication"),
			"cluster":        text("Cluster of the same team that declares the publication"),
			"host":           text("Hosts of an outside publisher, separated by commas"),
			"port":           scalar("Its port, or one for each host"),
			"sourceDatabase": text("Its database, if that has another name"),
			"secret":         text("Secret with its username and password"),
			"trustOwners":    boolean("Copy and compare tables even if that runs their owners' code as the login"),
			"skipComparison": boolean("Do not compare the rows with the publisher's"),
		}), "Up to 10 subscriptions for logical replication, by name")),
	},
	check:  (*reader).checkPubSub,
	encode: encodePubSub,
	diff:   diffPubSub,
}

var tableNames = nameRule{
	regexp.MustCompile(`^([-\w$]+\.)?[-\w$]+$`), 127, "SCHEMA.TABLE or TABLE, without quotes",
}

// pubSubEntries returns the entries of p, and checks their names and number.
func (r *reader) pubSubEntries(p *element, maxName int) []*element {
	entries := r.mapping(p)
	if len(entries) > maxPubSub {
		r.invalid(p, "has more than %d entries", maxPubSub)
	}
	for _, c := range entries {
		if r.matches(c, c.name, nameRule{slotNames.pattern, maxName, slotNames.description}) && isInternalRole(c.name) {
			r.rejectReserved(c, "the prefix pgctl is reserved for imports and upgrades")
		}
	}
	return entries
}

func (r *reader) publications(p *element) {
	for _, c := range r.pubSubEntries(p, slotNames.maxLen) {
		var pub model.Publication
		r.record(c, map[string]func(*element){
			"database": func(f *element) { databaseNames.read(r, f, &pub.Database) },
			"tables":   func(f *element) { tableNames.readList(r, f, &pub.Tables) },
		})

		for i, table := range pub.Tables {
			if !strings.Contains(table, ".") {
				pub.Tables[i] = "public." + table
			}
		}
		slices.Sort(pub.Tables)
		pub.Tables = slices.Compact(pub.Tables)

		if pub.Database == "" || len(pub.Tables) == 0 {
			r.invalid(c, "needs database and tables")
			continue
		}
		put(&r.cluster.Spec.Publications, c.name, pub)
	}
}

func (r *reader) subscriptions(p *element) {
	for _, c := range r.pubSubEntries(p, model.MaxSubscriptionName) {
		var s model.Subscription
		r.record(c, map[string]func(*element){
			"database":       func(f *element) { databaseNames.read(r, f, &s.Database) },
			"publication":    func(f *element) { databaseNames.read(r, f, &s.Publication) },
			"cluster":        func(f *element) { clusterNames.read(r, f, &s.Cluster) },
			"host":           func(f *element) { s.Host, _ = r.text(f) },
			"port":           func(f *element) { s.Port, _ = r.scalar(f) },
			"sourceDatabase": func(f *element) { databaseNames.read(r, f, &s.SourceDatabase) },
			"secret":         func(f *element) { r.secretName(f, &s.Secret) },
			"trustOwners":    func(f *element) { s.TrustOwners, _ = r.boolean(f) },
			"skipComparison": func(f *element) { s.SkipComparison, _ = r.boolean(f) },
		})

		switch _, err := s.Addresses(); {
		case s.Database == "" || s.Publication == "":
			r.invalid(c, "needs database and publication")
		case isInternalRole(s.Publication):
			r.invalid(r.at(c.path()+".publication"), "the prefix pgctl is reserved for imports and upgrades")
		case s.Cluster != "" && s.Host+s.Port+s.SourceDatabase+s.Secret != "":
			r.invalid(c, "cluster excludes host, port, sourceDatabase and secret")
		case s.Cluster == "" && (s.Host == "" || s.Secret == ""):
			r.invalid(c, "needs either cluster, or host and secret")
		case s.Cluster == "" && err != nil: // not quoted, since it may be a connection string with a password
			r.invalid(c, "host must be up to 10 names or IP addresses, and port one number or one for each")
		default:
			put(&r.cluster.Spec.Subscriptions, c.name, s)
		}
	}
}

func (r *reader) checkPubSub() {
	spec := &r.cluster.Spec
	declared := func(path, database string) {
		if spec.AllDatabases()[database] == "" && database != "postgres" {
			r.invalid(r.at(path+".database"), "%q is in neither spec.databases nor spec.preparedDatabases", database)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(spec.Publications)) {
		declared(model.PublicationsField+"."+name, spec.Publications[name].Database)
	}
	for _, name := range spec.SubscriptionNames() {
		declared(model.SubscriptionsField+"."+name, spec.Subscriptions[name].Database)
	}

	if len(spec.Publications) > 0 && !config.LogicalDecodingEnabled(spec.Parameters) {
		r.problem(r.at(model.PublicationsField), model.Errorf(model.CodeInvalid, "a publication needs logical decoding").
			WithHint("add wal_level: logical to spec.postgresql.parameters"))
	}

	workers, err := strconv.Atoi(cmp.Or(config.Value(spec.Parameters, "max_logical_replication_workers"), "4"))
	if n := len(spec.Subscriptions); n > 0 && err == nil && workers <= n {
		r.problem(r.at(model.SubscriptionsField), model.Errorf(model.CodeInvalid, "leaves no worker to copy tables").
			WithHint("set max_logical_replication_workers to at least %d, and max_worker_processes above that", n+1))
	}
}

func subscriptionFields(s model.Subscription) map[string]any {
	fields := map[string]any{
		"database":       s.Database,
		"publication":    s.Publication,
		"cluster":        s.Cluster,
		"host":           s.Host,
		"port":           s.Port,
		"sourceDatabase": s.SourceDatabase,
		"secret":         s.Secret,
		"trustOwners":    s.TrustOwners,
		"skipComparison": s.SkipComparison,
	}
	maps.DeleteFunc(fields, func(_ string, value any) bool { return value == "" || value == false })
	return fields
}

func encodePubSub(e *encoder, c *model.Cluster) {
	publications := map[string]map[string]any{}
	subscriptions := map[string]map[string]any{}
	for name, p := range c.Spec.Publications {
		publications[name] = map[string]any{"database": p.Database, "tables": p.Tables}
	}
	for name, s := range c.Spec.Subscriptions {
		subscriptions[name] = subscriptionFields(s)
	}
	e.setOptional(model.PublicationsField, publications)
	e.setOptional(model.SubscriptionsField, subscriptions)
}

func describePubSub(c *model.Cluster) (publications, subscriptions map[string]string) {
	for name, p := range c.Spec.Publications {
		put(&publications, name, strings.Join(p.Tables, ", ")+" in "+p.Database)
	}
	for name, s := range c.Spec.Subscriptions {
		outside := strings.TrimSuffix(s.Host+":"+s.Port, ":") + "/" + s.SourceDatabase + " (" + s.Secret + ")"
		description := s.Publication + " of " + cmp.Or(s.Cluster, outside) + " into " + s.Database
		if s.TrustOwners {
			description += ", trusting the owners of its tables"
		}
		if s.SkipComparison {
			description += ", without comparing rows"
		}
		put(&subscriptions, name, description)
	}
	return publications, subscriptions
}

func diffPubSub(d *differ, old, new *model.Cluster) {
	oldPublications, oldSubscriptions := describePubSub(old)
	publications, subscriptions := describePubSub(new)
	d.entries(model.PublicationsField, oldPublications, publications, func(name, from, to string) (Effect, string) {
		switch {
		case to == "":
			return EffectDisconnect, "drops the publication; its subscribers get no more changes"
		case from != "" && old.Spec.Publications[name].Database != new.Spec.Publications[name].Database:
			return EffectRefused, "a publication cannot move to another database; use another name"
		}
		return EffectSQL, "a table is published once it exists and has a replica identity"
	})

	d.entries(model.SubscriptionsField, oldSubscriptions, subscriptions, func(name, from, to string) (Effect, string) {
		wanted := new.Spec.Subscriptions[name]
		allowed := old.Spec.Subscriptions[name]
		allowed.Host = wanted.Host
		allowed.Port = wanted.Port
		allowed.Secret = wanted.Secret
		allowed.TrustOwners = wanted.TrustOwners
		allowed.SkipComparison = wanted.SkipComparison

		switch {
		case from == "":
			return EffectSQL, "starts once its tables exist and are empty"
		case to == "":
			return EffectDisconnect, "drops the subscription and its slot; the rows stay"
		case allowed != wanted:
			return EffectRefused, "its databases, cluster and publication cannot change; use another name"
		}
		return EffectSQL, ""
	})
}
