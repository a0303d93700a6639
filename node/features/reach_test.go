package features_test

import (
	"reflect"
	"testing"

	"github.com/pgctl/pgctl/node"
	"github.com/pgctl/pgctl/node/features"
	"github.com/pgctl/pgctl/postgres/control"
)

// A crossing is a type whose values pass between the core and the features, in one direction.
type crossing struct {
	of        reflect.Type
	toFeature bool
}

// crossings maps each crossing to one expression that leads to it.
type crossings map[crossing]string

// add records t, and all types to which its exported fields and methods lead.
func (c crossings) add(t reflect.Type, toFeature bool, path string) {
	if _, seen := c[crossing{t, toFeature}]; seen {
		return
	}
	c[crossing{t, toFeature}] = path

	for method := range t.Methods() {
		if method.IsExported() {
			c.addCall(method.Type, t.Kind() != reflect.Interface, toFeature, path+"."+method.Name)
		}
	}

	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Chan, reflect.Map:
		c.add(t.Elem(), toFeature, path)
	case reflect.Func:
		c.addCall(t, false, toFeature, path)
	case reflect.Struct:
		c.add(reflect.PointerTo(t), toFeature, path)
		for _, field := range reflect.VisibleFields(t) {
			if field.IsExported() {
				c.add(field.Type, toFeature, path+"."+field.Name)
			}
		}
	}
}

// addCall records the results of a function, and its arguments, which pass in the other direction.
func (c crossings) addCall(f reflect.Type, hasReceiver, toFeature bool, path string) {
	for n := range f.NumIn() {
		if n > 0 || !hasReceiver {
			c.add(f.In(n), !toFeature, path+"("+f.In(n).String()+")")
		}
	}
	for result := range f.Outs() {
		c.add(result, toFeature, path+"()")
	}
}

// No feature is given a value that can promote an instance. A rule in lab/tidy keeps it from creating one.
func TestNoFeatureCanReachPromote(t *testing.T) {
	all := crossings{}
	all.add(reflect.TypeOf(features.All), false, "All")
	if all[crossing{reflect.TypeFor[*control.Handle](), true}] == "" {
		t.Fatal("the search does not even find control.Handle")
	}

	for c, path := range all {
		_, promotes := c.of.MethodByName("Promote")
		executesSteps := c.of.Implements(reflect.TypeFor[node.Executor]())
		if c.toFeature && (promotes || executesSteps) {
			t.Errorf("features get a %s through %s", c.of, path)
		}
	}
}
