package manifest

import (
	"reflect"
	"testing"
)

const goldClass = `apiVersion: acid.zalan.do/v1
kind: PostgresClass
metadata: {name: gold}
spec:
  postgresql: {parameters: {lock_timeout: 1s, work_mem: 4MB}}
  resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {memory: 2Gi}}
  maintenanceWindows: ["Sat:23:00-02:00"]
  pgctl: {hba: [host all intruder all reject], backup: {keepDays: 30, keepYearly: 2}}
fixed: [spec.pgctl.backup, spec.postgresql.parameters.lock_timeout]
`

func TestMemberIsEncodedWithoutItsClass(t *testing.T) {
	classes, err := ParseClasses("gold.yaml", []byte(goldClass))
	if err != nil {
		t.Fatal(err)
	}

	member := fullCluster()
	member.Spec.AddedHBA = []string{"host all guest all reject"}
	member.Spec.Parameters["WORK_MEM"] = "8MB"
	own, _ := Encode(member)
	member.Inherit(classes[0].Spec)
	if s := member.Spec; s.Parameters["lock_timeout"] != "1s" || s.Parameters["work_mem"] != "" {
		t.Errorf("the parameters are %v", s.Parameters)
	}

	if text, _ := Encode(member); string(text) != string(own) {
		t.Errorf("the manifest has become\n%s", text)
	}
}

func FuzzParseClasses(f *testing.F) {
	f.Add([]byte(goldClass))
	f.Fuzz(func(t *testing.T, data []byte) {
		classes, _ := ParseClasses("fuzz", data)
		for _, class := range classes {
			text, err := EncodeClass(class)
			if err != nil {
				t.Fatal(err)
			}
			if again, err := ParseClasses("encoded", text); err != nil || !reflect.DeepEqual(again[0], class) {
				t.Fatalf("%+v comes back as %+v (%v) from\n%s", class, again, err, text)
			}
		}
	})
}
