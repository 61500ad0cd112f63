"""What tests/sim/test_amf_reports.py shares with other tests."""



def service(name, *lines, nodes="alpha beta"):
    return "\n".join((f"service {name} {{", f"nodes = {nodes}", *lines, "}\n"))


ADDED = service("added", "run = /bin/added", nodes="beta alpha")
