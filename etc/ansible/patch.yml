- name: Patch and reboot one node at a time
  hosts: cluster
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Require a healthy cluster
      command: aisctl status --wait --timeout 300
      changed_when: false
    - name: Move the services away
      command: aisctl node standby {{ inventory_hostname }} --timeout 1200
    - name: Upgrade the packages
      apt: {update_cache: true, upgrade: safe}
    - name: Reboot
      reboot:
    - name: Wait until the node has rejoined
      command: aisctl status --wait --timeout 300
      register: rejoined
      changed_when: false
      failed_when: rejoined.rc not in [0, 1]  # A node in standby can leave the services degraded.
    - name: Let the node run services again
      command: aisctl node unstandby {{ inventory_hostname }} --timeout 300
    # `status --wait` does not wait for a database's own replication.
    - name: Wait until the cluster is healthy again
      command: aisctl status --wait
      register: health
      changed_when: false
      until: health is succeeded
      retries: 30
      delay: 10
