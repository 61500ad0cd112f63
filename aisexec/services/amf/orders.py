from aisexec.services.amf.table.admin_state import ADMIN_STATE_FILE

FILE = ADMIN_STATE_FILE  # HANDOFF
