package manifest

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/model"
	"github.com/pgctl/pgctl/postgres/config"
)

const slotsPath = "spec.patroni.slots"

// slotsSection covers permanent replication slots.
var slotsSection = section{
	fields: []field{
		use(slotsPath, (*reader).slots, mapOf(record("", map[string]*JSONSchema{
			"type":     text("physical or logical"),
			"database": text("Database of a logical slot"),
			"plugin":   text("Output plugin of a logical slot"),
		}), "Permanent replication slots, by name")),
	},
	check:  (*reader).checkSlots,
	encode: encodeSlots,
	diff:   diffSlots,
}

var slotNames = nameRule{regexp.MustCompile(`^[a-z0-9_]+$`), 63, "lower-case letters, digits and underscores"}

func (r *reader) slots(p *element) {
	for _, c := range r.mapping(p) {
		if r.matches(c, c.name, slotNames) && (isInternalRole(c.name) || strings.HasPrefix(c.name, "pg_")) {
			r.rejectReserved(c, "the prefixes pgctl and pg_ are reserved for the slots of pgctl and PostgreSQL")
		}

		var slot model.Slot
		var kind string
		name := func(into *string, rule nameRule) func(*element) {
			return func(f *element) {
				if text, ok := r.text(f); ok {
					*into = text
					r.matches(f, text, rule)
				}
			}
		}
		r.record(c, map[string]func(*element){
			"type":     name(&kind, plainNames),
			"database": name(&slot.Database, databaseNames),
			"plugin":   name(&slot.Plugin, plainNames),
		})

		physical := slot == model.Slot{}
		switch {
		case kind != "" && kind != "physical" && kind != "logical":
			r.invalid(r.at(c.path()+".type"), "must be physical or logical, not %q", truncate(kind))
		case kind == "physical" && !physical:
			r.invalid(c, "a physical slot has neither database nor plugin")
		case (kind == "logical" || !physical) && (slot.Database == "" || slot.Plugin == ""):
			r.invalid(c, "a logical slot needs database and plugin")
		default:
			put(&r.cluster.Spec.Slots, c.name, slot)
		}
	}
}

func (r *reader) checkSlots() {
	spec := &r.cluster.Spec
	if len(spec.Slots) == 0 {
		return
	}

	limit := config.DefaultMaxSlots
	for name, value := range spec.Parameters {
		if n, err := strconv.Atoi(value); err == nil && strings.EqualFold(name, "max_replication_slots") {
			limit = n
		}
	}
	// Each other member has a slot, and so do a base backup and an instance that is being replaced.
	if needed := len(spec.Slots) + spec.Instances + 1; needed > limit {
		r.problem(r.at(slotsPath), model.Errorf(model.CodeInvalid, "leaves too few slots for the cluster's instances").
			WithHint("set max_replication_slots to at least %d", needed))
	}

	databases := spec.AllDatabases()
	for _, name := range slices.Sorted(maps.Keys(spec.Slots)) {
		slot := spec.Slots[name]
		at := r.at(slotsPath + "." + name)
		switch {
		case !slot.Logical():
		// The manifest of an adopted or imported cluster declares none of its databases.
		case len(databases) > 0 && databases[slot.Database] == "" && slot.Database != "postgres":
			r.invalid(at, "database %q is in neither spec.databases nor spec.preparedDatabases", truncate(slot.Database))
		case !config.LogicalDecodingEnabled(spec.Parameters):
			r.problem(at, model.Errorf(model.CodeInvalid, "a logical slot needs logical decoding").
				WithHint("add wal_level: logical to spec.postgresql.parameters"))
		case !slices.Contains(config.PermittedOutputPlugins(spec.Parameters), slot.Plugin):
			r.warn(at, "current PostgreSQL releases refuse the plugin "+slot.Plugin+" unless the parameter "+
				config.OutputPlugins+" lists it")
		}
	}
}

func encodeSlots(e *encoder, c *model.Cluster) {
	slots := map[string]map[string]string{}
	for name, slot := range c.Spec.Slots {
		slots[name] = map[string]string{"type": "physical"}
		if slot.Logical() {
			slots[name] = map[string]string{"type": "logical", "database": slot.Database, "plugin": slot.Plugin}
		}
	}
	e.setOptional(slotsPath, slots)
}

func diffSlots(d *differ, old, new *model.Cluster) {
	describe := func(c *model.Cluster) map[string]string {
		texts := map[string]string{}
		for name, slot := range c.Spec.Slots {
			texts[name] = "physical"
			if slot.Logical() {
				texts[name] = "logical, " + slot.Plugin + " in " + slot.Database
			}
		}
		return texts
	}

	d.entries(slotsPath, describe(old), describe(new), func(_, old, new string) (Effect, string) {
		switch {
		case old == "":
			return EffectSQL, ""
		case new == "":
			return EffectDisconnect, "drops the slot; its consumer loses its position"
		}
		return EffectRefused, "PostgreSQL cannot alter a slot; use another name"
	})
}
