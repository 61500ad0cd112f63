from aisexec.services.amf.table.attributes import ATTRIBUTES_FILE

FILE = ATTRIBUTES_FILE  # HANDOFF
