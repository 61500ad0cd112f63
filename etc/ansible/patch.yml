- name: Patch and reboot one node at a time
  hosts: cluster
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    # `status --wait` does not wait for a database's own replication, during which the cluster is degraded.
    - name: Require a healthy cluster
      command: aisctl status --wait --timeout 300
      register: health
      changed_when: false
      until: health.rc | default(0) != 1
      retries: 30
      delay: 10
    - name: Move the services away
      command: aisctl node standby {{ inventory_hostname }} --timeout 1200
    - name: Upgrade the packages
      apt: {update_cache: true, upgrade: safe}
      register: upgrade
      until: "'Could not get lock' not in upgrade.msg | default('')"  # lock_timeout does not cover an upgrade.
      retries: 60
    - name: Reboot
      reboot:
    - name: Wait until the node has rejoined
      command: aisctl status --wait --timeout 300
      register: rejoined
      changed_when: false
      failed_when: rejoined.rc not in [0, 1]  # A node in standby can leave the services degraded.
    - name: Let the node run services again
      command: aisctl node unstandby {{ inventory_hostname }} --timeout 300
    - name: Wait until the cluster is healthy again
      command: aisctl status --wait
      register: health
      changed_when: false
      until: health is succeeded
      retries: 30
      delay: 10
