import java.io.*;
import java.util.*;
import org.apache.helix.*;
import org.apache.helix.manager.zk.ZKHelixAdmin;
import org.apache.helix.model.*;
import org.apache.helix.participant.statemachine.*;

/**
 * A Helix participant and controller candidate that speaks the line protocol of `run`. At most one replica of a
 * partition is ONLINE. Arguments: ZOOKEEPER NAME ALL_NAMES BUNDLES.
 */
public class HelixNode {
    public static class Partition extends StateModel {
        public void onBecomeOnlineFromOffline(Message message, NotificationContext context) {
            Arrivals.add(Integer.parseInt(message.getPartitionName().substring("bench_".length())));
        }
        public void onBecomeOfflineFromOnline(Message message, NotificationContext context) {}
        public void onBecomeDroppedFromOffline(Message message, NotificationContext context) {}
    }

    public static void main(String[] arguments) throws Exception {
        String zookeeper = arguments[0], name = arguments[1];
        List<String> names = List.of(arguments[2].split(","));
        var admin = new ZKHelixAdmin(zookeeper);
        if (name.equals(names.get(0))) {
            admin.addCluster("bench");
            admin.addStateModelDef("bench", "One", new StateModelDefinition.Builder("One")
                    .addState("ONLINE", 0).addState("OFFLINE", 1).addState("DROPPED", 2).initialState("OFFLINE")
                    .addTransition("ONLINE", "OFFLINE", 0).addTransition("OFFLINE", "ONLINE", 1)
                    .addTransition("OFFLINE", "DROPPED", 2).upperBound("ONLINE", 1).build());
            for (String each : names) admin.addInstance("bench", new InstanceConfig(each));
        }
        var participant = HelixManagerFactory.getZKHelixManager("bench", name, InstanceType.PARTICIPANT, zookeeper);
        participant.getStateMachineEngine().registerStateModelFactory("One", new StateModelFactory<Partition>() {
            @Override
            public Partition createNewStateModel(String resource, String partition) {
                return new Partition();
            }
        });
        participant.connect();
        HelixManagerFactory.getZKHelixManager("bench", "controller-" + name, InstanceType.CONTROLLER, zookeeper)
                .connect();
        var ideal = new IdealState("bench");
        ideal.setRebalanceMode(IdealState.RebalanceMode.SEMI_AUTO);
        ideal.setStateModelDefRef("One");
        ideal.setNumPartitions(Integer.parseInt(arguments[3]));
        ideal.setReplicas("3"); // The length of a preference list. Two of them stay OFFLINE.
        System.out.println("ready " + name);
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            for (String step : line.split(" ")) {
                String[] part = step.split(",");
                var preference = new ArrayList<>(names);
                Collections.rotate(preference, -names.indexOf(part[2]));
                ideal.setPreferenceList("bench_" + part[0], preference);
            }
            admin.setResourceIdealState("bench", "bench", ideal);
        }
        Runtime.getRuntime().halt(0);
    }
}
