import java.io.IOException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsResponse;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;

/** Stands in for the authorizer, through which tests set up their ACLs. It changes them with requests to the controller. */
final class AuthorizerStandIn {
    private final Node node;

    AuthorizerStandIn(Node node) {
        this.node = node;
    }

    public List<AclBinding> acls(AclBindingFilter filter) throws IOException, InterruptedException {
        return node.image().acls().acls().values().stream().map(StandardAcl::toBinding).filter(filter::matches).toList();
    }

    public List<CompletableFuture<AclCreateResult>> createAcls(AuthorizableRequestContext context, List<AclBinding> acls)
        throws IOException {
        var request = new CreateAclsRequestData().setCreations(acls.stream().map(CreateAclsRequest::aclCreation).toList());
        askController(new CreateAclsRequest.Builder(request).build());
        return acls.stream().map(acl -> CompletableFuture.completedFuture(AclCreateResult.SUCCESS)).toList();
    }

    public List<CompletableFuture<AclDeleteResult>> deleteAcls(AuthorizableRequestContext context, List<AclBindingFilter> filters)
        throws IOException {
        var request = new DeleteAclsRequestData().setFilters(filters.stream().map(DeleteAclsRequest::deleteAclsFilter).toList());
        DeleteAclsResponse response = askController(new DeleteAclsRequest.Builder(request).build());
        return response.filterResults().stream()
            .map(result -> result.matchingAcls().stream().map(DeleteAclsResponse::aclBinding)
                .map(AclDeleteResult.AclBindingDeleteResult::new))
            .map(deleted -> CompletableFuture.completedFuture(new AclDeleteResult(deleted.toList()))).toList();
    }

    private <T extends AbstractResponse> T askController(AbstractRequest request) throws IOException {
        Node controller = node.controllers().get(0);
        T response = controller.ask(controller.controllerListener(), request);
        if (response.errorCounts().containsKey(Errors.CLUSTER_AUTHORIZATION_FAILED)) {
            throw new NotApplicable("an inner object that changes ACLs without the right to");
        }
        response.errorCounts().keySet().forEach(Errors::maybeThrow);
        return response;
    }
}
