# Sets up a team, a secret, a cluster and a webhook. A second run changes nothing; see docs/guides/scripting.md.
# The variables app_password and webhook_url belong in a vault:
#
#   ansible-playbook playbook.yaml -e @vault.yaml
- name: Set up the databases of team billing
  hosts: localhost
  connection: local
  gather_facts: false
  vars:
    # With --check, the tasks still run, and ask for a plan.
    options: "-o json {{ '--dry-run' if ansible_check_mode else '' }}"
  tasks:
    - name: Team
      ansible.builtin.command:
        cmd: pgctl access team apply -f - {{ options }}
        stdin: |
          apiVersion: acid.zalan.do/v1
          kind: PostgresTeam
          metadata: {name: billing}
          spec:
            additionalMembers: {billing: [ann]}
      check_mode: false
      register: result
      changed_when: (result.stdout | from_json).changed

    - name: Secret
      ansible.builtin.command:
        cmd: >-
          pgctl secret set app.invoices.credentials.postgresql.acid.zalan.do
          --team billing --from-file password=- {{ options }}
        stdin: "{{ app_password }}"
        stdin_add_newline: false
      no_log: true
      check_mode: false
      register: result
      changed_when: (result.stdout | from_json).changed

    - name: Cluster
      ansible.builtin.command:
        cmd: pgctl apply -f - {{ options }}
        stdin: |
          apiVersion: acid.zalan.do/v1
          kind: postgresql
          metadata: {name: invoices}
          spec:
            teamId: billing
            numberOfInstances: 3
            users: {app: []}
            databases: {app: app}
            volume: {size: 1Gi}
      check_mode: false
      register: result
      changed_when: (result.stdout | from_json).changed
      failed_when: result.rc not in [0, 11] # 11: the rest awaits the maintenance window or a person

    - name: Webhook
      ansible.builtin.command:
        cmd: pgctl system webhook set --team billing --url-file - {{ options }}
        stdin: "{{ webhook_url }}"
      no_log: true # the first result has the signing key
      check_mode: false
      register: result
      changed_when: (result.stdout | from_json).changed
